// Keeps the demo's page up to date. The page is changed in place, because a node that is replaced
// or moved loses its scroll position, selection and focus.

// A node is only ever updated to a node with the same key. Buttons, rows and paragraphs are
// identified by their first text without its durations, so that they never turn into one another.
// A row of the fleet begins with its state, so its cluster and its IP identify it instead.
function getKey(node) {
  if (node.matches?.(".clusters tr")) return [node.cells[1].textContent, node.cells[2].textContent].join();
  const text = node.matches?.("form, tr, p, h3, .problem")
    ? document.createTreeWalker(node, NodeFilter.SHOW_TEXT).nextNode()?.data ?? ""
    : "";
  return [node.nodeName, node.className, text.replace(/\b[\d.]+ (s|min|h|d)\b/g, "")].join();
}

function updateText(node, text) {
  const old = node.data, shorter = Math.min(old.length, text.length);
  let start = 0, end = 0;
  while (start < shorter && old[start] === text[start]) start++;
  while (start + end < shorter && old.at(-1 - end) === text.at(-1 - end)) end++;
  node.replaceData(start, old.length - start - end, text.slice(start, text.length - end));
}

function update(node, fresh) {
  if (node.isEqualNode(fresh)) return;
  if (node.nodeType === Node.TEXT_NODE) return updateText(node, fresh.data);
  for (const name of node.getAttributeNames()) if (!fresh.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of fresh.attributes) node.setAttribute(name, value);
  const rest = Map.groupBy(node.childNodes, getKey);
  const pairs = [...fresh.childNodes].map((child) => [rest.get(getKey(child))?.shift(), child]);
  for (const left of [...rest.values()].flat()) left.remove();
  for (const [index, [old, child]] of pairs.entries()) {
    const next = node.childNodes[index] ?? null;
    if (old !== next) insert(node, old ?? child, next);
    if (old) update(old, child);
  }
}

// Inserts or moves a node. A move would otherwise end the focus and the selection in it.
function insert(parent, node, next) {
  const selection = getSelection(), focused = document.activeElement;
  const ends = [selection.anchorNode, selection.anchorOffset, selection.focusNode, selection.focusOffset];
  parent.insertBefore(node, next);
  if (node.contains(focused)) focused.focus({ preventScroll: true });
  if (node.contains(ends[0]) && node.contains(ends[2])) selection.setBaseAndExtent(...ends);
}

// Polls for some parts of the page, and returns a function that refreshes them immediately. A
// failure marks the parts in `staleIds`, and the next update of a part removes its mark.
function follow({ ids, staleIds, getUrl, intervalMs, timeoutMs }) {
  let timer, latest = 0;
  async function refresh(url = getUrl()) {
    clearTimeout(timer);
    const number = ++latest;
    const page = await fetch(url, { signal: AbortSignal.timeout(timeoutMs) })
      .then((response) => (response.ok ? response.text() : ""))
      .catch(() => "");
    if (number !== latest) return;
    timer = setTimeout(refresh, intervalMs);
    const fresh = new DOMParser().parseFromString(page, "text/html");
    if (fresh.getElementById(ids[0])) {
      for (const id of ids) update(document.getElementById(id), fresh.getElementById(id));
    } else {
      for (const id of staleIds) document.getElementById(id).dataset.stale = "";
    }
  }
  timer = setTimeout(refresh, intervalMs);
  return refresh;
}

// A page that was opened as a file is a still picture, and has no server to ask.
if (location.protocol !== "file:") {
  const widget = document.getElementById("widget");
  const ids = ["client", "faults"].filter((id) => document.getElementById(id));
  // The status needs no Lambda function, so it stays current while the dashboard is slow.
  const refreshStatus = ids.length && follow({
    ids, staleIds: [...ids, "widget"], getUrl: () => "/status", intervalMs: 1000, timeoutMs: 4000,
  });
  const refreshWidget = follow({
    ids: ["widget", "theme"], staleIds: ["widget"], getUrl: () => widget.dataset.url,
    intervalMs: 2000, timeoutMs: 10000,
  });
  // The second half of a double click would hit a link of the next page.
  widget.addEventListener("click", (event) => event.detail > 1 && event.preventDefault());
  let presses = Promise.resolve();
  document.addEventListener("submit", (event) => {
    event.preventDefault();
    const form = event.target, body = new URLSearchParams(new FormData(form));
    if (form.method === "get") return refreshWidget(`/?${body}`);
    // The chain keeps the presses in order. The status then shows which faults are in effect.
    const options = { method: "POST", body, redirect: "manual" };
    presses = presses
      .then(() => fetch(form.action, { ...options, signal: AbortSignal.timeout(10000) }))
      .catch(() => null)
      .then(() => void refreshStatus());
  });
}
