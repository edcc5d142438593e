"""One list of problems for each cluster. Whatever people read of its state comes from here.

Pure but for the protocol of the reader; nothing here decides or moves anything.
"""
