/* Enhancements for pages that also work without script: copying, dialogs, keys, times, selections. */
(() => {
  window.trustedTypes?.createPolicy("default", { createHTML: (text) => text });
  const $ = (selector, from = document) => from.querySelector(selector);
  const $$ = (selector, from = document) => [...from.querySelectorAll(selector)];
  const body = document.body;

  htmx.registerExtension("tc", {
    // A <details> stays as the visitor has left it. Only a refused form opens the group with the error.
    htmx_before_morph_attr: (element, { attrName, newValue }) =>
      attrName !== "open" || (newValue !== null && element.closest("#confirm") !== null),
    // An update leaves a part alone that it has not read again.
    htmx_before_morph_node: (_element, { newNode }) => !newNode.hasAttribute("data-unread"),
    // New content is enhanced before it is morphed, so that an unchanged part stays untouched.
    htmx_before_swap: (_element, { tasks }) => {
      for (const { fragment } of tasks) enhance(fragment);
    },
  });

  // prettier-ignore
  const UNITS = [[86400, "days"], [3600, "h"], [60, "min"], [1, "s"]];
  const relative = (ms) => {
    const s = Math.floor(Math.abs(ms) / 1000);
    if (s < 3) return "just now";
    const [size, unit] = UNITS.find(([size]) => s >= size);
    const text = `${Math.floor(s / size)} ${unit}`.replace(/^1 days/, "1 day");
    return ms < 0 ? `in ${text}` : `${text} ago`;
  };
  const two = (n) => String(n).padStart(2, "0");
  const lasting = (ms) => {
    const s = Math.max(0, Math.round(ms / 1000));
    if (s < 60) return `${s} s`;
    if (s < 3600) return `${Math.floor(s / 60)} min ${two(s % 60)} s`;
    if (s < 86400) return `${Math.floor(s / 3600)} h ${two(Math.floor(s / 60) % 60)} min`;
    return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`;
  };
  const put = (element, text) => {
    if (element.textContent !== text) element.textContent = text;
  };
  // Times count by the node's clock, because the browser's clock may be wrong.
  const skew = Number(body.dataset.now) - Date.now();
  const tick = (root = body) => {
    const now = Date.now() + skew;
    for (const e of $$("time[datetime]", root)) put(e, relative(now - Date.parse(e.dateTime)));
    for (const e of $$("[data-until]", root))
      put(e, `in ${lasting(Date.parse(e.dataset.until) - now)}`);
    for (const e of $$("[data-since]", root)) put(e, lasting(now - Date.parse(e.dataset.since)));
  };
  setInterval(() => tick(), 1000);

  // Follow the log until the reader scrolls up.
  const log = () => $(".log");
  const toEnd = () => {
    if ($("#follow")?.checked && log()) log().scrollTop = log().scrollHeight;
  };
  const onScroll = (event) => {
    if (event.target !== log() || !$("#follow")) return;
    const { scrollTop, scrollHeight, clientHeight } = event.target;
    $("#follow").checked = scrollHeight - scrollTop - clientHeight < 24;
  };
  document.addEventListener("scroll", onScroll, true);

  // Rows that are cards on a phone name their cells.
  const nameCells = (root) => {
    for (const table of $$("table.rows", root)) {
      const heads = $$("thead th", table).map((e) => e.textContent.trim());
      for (const cell of $$("tbody tr:not(.group) td", table)) {
        const name = heads[cell.cellIndex];
        if (name && cell.textContent.trim() && cell.dataset.th !== name) cell.dataset.th = name;
      }
    }
  };

  // Browsers break lines at dashes, and no style prevents only that. So names and ids get a box,
  // and so do sizes with their units.
  const WHOLE = /(\S*-\S+|\b[\d.]+ (?:[KMGT]i)?B\b\S*)/;
  const TEXTS = "h1, .lead, .hint, .err, .confirm li, .attention p, th, td, dd, .cmd, .foot code";
  const keepNamesWhole = (root) => {
    const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    const found = [];
    while (walker.nextNode()) {
      const { data, parentElement: parent } = walker.currentNode;
      if (!/\S-\S|\d (.i)?B\b/.test(data) || !parent?.closest(TEXTS)) continue;
      const isOneName = parent.closest("td > code") && !/\s/.test(data);
      if (!isOneName && !parent.closest(".nb, .clip, .name, a, th .sub"))
        found.push(walker.currentNode);
    }
    for (const node of found) {
      const whole = document.createElement("span");
      for (const [at, textContent] of node.data.split(WHOLE).entries()) {
        const box = () =>
          Object.assign(document.createElement("span"), { className: "nb", textContent });
        whole.append(at % 2 === 1 ? box() : textContent);
      }
      node.replaceWith(whole);
    }
  };

  // The selection is kept by id, because live updates replace and reorder the rows.
  const selected = new Set();
  const showSelection = () => {
    if (!$("#selection")) return;
    const boxes = $$(".select");
    for (const box of boxes) box.checked = selected.has(box.value);
    const count = boxes.filter((box) => box.checked).length;
    $("#select-all").checked = count > 0 && count === boxes.length;
    for (const button of $$("#selection button")) button.disabled = count === 0;
    put($("#selected"), count === 0 ? "" : `${count} selected`);
  };
  document.addEventListener("change", ({ target }) => {
    if (!target.matches(".select, #select-all")) return;
    for (const { value } of target.id === "select-all" ? $$(".select") : [target]) {
      selected[target.checked ? "add" : "delete"](value);
    }
    showSelection();
  });

  const enhance = (root) => {
    nameCells(root);
    tick(root);
    keepNamesWhole(root);
    for (const e of $$("button[data-copy], .follow, #selection [hidden]", root)) e.hidden = false;
  };
  const refresh = () => {
    showSelection();
    toEnd();
  };
  document.addEventListener("htmx:after:swap", refresh);

  // A notice tells of an action, and must not stay above a state that has changed since.
  setTimeout(() => $("#notice")?.remove(), 6000);
  // htmx shows nothing of a request that gets no response.
  document.addEventListener("htmx:error", ({ target }) => {
    if (target.id !== "action" || $("#unanswered")) return;
    const textContent = "The node has not responded. Check whether it was done, or send it again.";
    const line = { id: "unanswered", className: "err", role: "alert", textContent };
    target.prepend(Object.assign(document.createElement("p"), line));
  });

  // Confirmations: the same content as their page.
  const dialog = $("#dialog");
  const content = new MutationObserver(() => {
    if (dialog.childElementCount > 0 && !dialog.open) dialog.showModal();
  });
  content.observe(dialog, { childList: true });
  dialog.addEventListener("close", () => dialog.replaceChildren());
  document.addEventListener("click", (event) => {
    const copy = event.target.closest("[data-copy]");
    if (copy) {
      void navigator.clipboard.writeText(copy.dataset.copy).then(() => {
        copy.classList.add("done");
        put($("#announce"), "Copied.");
        setTimeout(() => copy.classList.remove("done"), 1200);
      });
    }
    if (event.target.closest("#dialog [data-close]")) {
      event.preventDefault();
      dialog.close();
    }
  });
  document.addEventListener("submit", (event) => {
    if (event.defaultPrevented || event.target.method !== "post") return;
    const button = event.submitter;
    for (const e of $$("[data-busy]", event.target)) e.hidden = false;
    setTimeout(() => button && (button.disabled = true));
  });
  window.addEventListener("pageshow", () => {
    for (const button of $$("[type=submit][disabled]")) button.disabled = false;
  });

  // Keyboard shortcuts; off if the visitor has disabled them, and while typing.
  let going = false;
  const step = (by) => {
    const rows = $$("#main .row");
    const at = rows.indexOf(document.activeElement);
    rows[Math.min(rows.length - 1, Math.max(0, at + by))]?.focus();
  };
  const keys = {
    "/": () => $("#filter")?.focus(),
    "?": () => location.assign("/ui/help"),
    p: () => $("#live").click(),
    j: () => step(1),
    k: () => step(-1),
    g: () => (going = true),
  };
  document.addEventListener("keydown", (event) => {
    if (body.dataset.shortcuts === "off" || event.ctrlKey || event.metaKey || event.altKey) return;
    if (event.target.closest("input, textarea, select, dialog")) return;
    const wasGoing = going;
    going = false;
    const link = wasGoing && $(`[data-key="${CSS.escape(event.key)}"]`);
    const run = link ? () => link.click() : keys[event.key];
    if (!run) return;
    event.preventDefault();
    run();
  });
  enhance(body);
  refresh();
})();
