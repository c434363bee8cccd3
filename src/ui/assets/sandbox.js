/* The log and the terminal of a sandbox, and the progress of uploads. */
(() => {
  const $ = (selector) => document.querySelector(selector);
  const put = (element, text) => {
    if (element && element.textContent !== text) element.textContent = text;
  };
  const token = JSON.parse(document.body.getAttribute("hx-headers:inherited"))["X-CSRF-Token"];
  const wait = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
  const MAX_RETRY_DELAY_MS = 15_000;

  /** The daemon ends the shell of a closed page, and keeps that of a visitor who may return. */
  const CLOSE_CODE = { gone: 1000, mayReturn: 4000 };
  let staysOnSite = false;
  document.addEventListener("submit", () => (staysOnSite = true));
  document.addEventListener("click", ({ target }) => {
    const link = target.closest("a[href]");
    staysOnSite = link?.origin === location.origin && link.pathname !== location.pathname;
  });

  /** Reads the reason from an error response. */
  const readReason = (text, status) => {
    try {
      return JSON.parse(text).detail;
    } catch {
      const page = new DOMParser().parseFromString(text, "text/html");
      return page.querySelector(".problem .lead")?.textContent ?? `The response was ${status}.`;
    }
  };

  /** Requests a socket's address, and opens the socket. Resolves when it is open. */
  const connect = async (path, plan) => {
    const headers = { "content-type": "application/json", "x-csrf-token": token };
    const response = await fetch(path, { method: "POST", headers, body: JSON.stringify(plan) });
    if (!response.ok) {
      const refused = new Error(readReason(await response.text(), response.status));
      throw Object.assign(refused, { isFinal: response.status < 500 });
    }
    const url = new URL((await response.json()).address, location.href);
    url.protocol = url.protocol.replace("http", "ws");
    const socket = new WebSocket(url);
    socket.binaryType = "arraybuffer";
    await new Promise((resolve, reject) => {
      socket.onopen = resolve;
      socket.onerror = () =>
        reject(new Error("The connection to this node does not support WebSockets."));
    });
    window.addEventListener("pagehide", () =>
      socket.close(staysOnSite ? CLOSE_CODE.mayReturn : CLOSE_CODE.gone),
    );
    return socket;
  };

  /**
   * Keeps a socket open until `onMessage` says that it has ended. `plan` is called before each try,
   * `opened` gets the socket.
   */
  const keepOpen = async ({ path, plan, opened, onBytes, onMessage, onLost }) => {
    for (let pause = 500; ; pause = Math.min(pause * 2, MAX_RETRY_DELAY_MS)) {
      let isOver = false;
      try {
        const socket = await connect(path, plan());
        opened(socket);
        await new Promise((resolve) => {
          socket.onmessage = ({ data }) => {
            pause = 500;
            if (typeof data !== "string") onBytes(new Uint8Array(data));
            else isOver = onMessage(JSON.parse(data)) || isOver;
          };
          socket.onclose = resolve;
        });
      } catch (error) {
        if (error.isFinal) return onMessage({ error: { detail: error.message } });
        onLost(error.message);
      }
      if (isOver) return;
      onLost("Connection lost. Trying again.");
      await wait(pause);
    }
  };

  const MAX_LOG = { parts: 10_000, characters: 2_000_000 };
  const ESCAPES =
    /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[()#][0-9A-Za-z]|[=>78A-Za-z])/g;
  const showLog = () => {
    const box = $("#console");
    const statusLine = $("#console-said");
    const cutNotice = $("#console-cut");
    let decoder;
    let pending = "";
    let characters = 0;
    const add = (bytes) => {
      const text = pending + decoder.decode(bytes, { stream: true });
      // An escape sequence, or the end of a line, may be cut between two messages.
      const cut = /(?:\x1b[^\x1b]{0,40}|\r)$/.exec(text)?.index ?? text.length;
      const isWhole = text.slice(cut).replace(ESCAPES, "") !== text.slice(cut);
      const at = isWhole ? text.length : cut;
      pending = text.slice(at);
      const plain = text.slice(0, at).replace(ESCAPES, "").replace(/\r+\n/g, "\n");
      box.append(plain.replace(/[^\n]*\r/g, "").replace(/[\x00-\x08\x0b-\x1f]/g, ""));
      characters += box.lastChild.length;
      while (box.childNodes.length > MAX_LOG.parts || characters > MAX_LOG.characters) {
        characters -= box.firstChild.length;
        box.firstChild.remove();
        cutNotice.hidden = false;
      }
      if ($("#follow").checked) box.scrollTop = box.scrollHeight;
    };
    void keepOpen({
      path: box.dataset.connect,
      plan: () => ({}),
      opened() {
        // The log comes again from its beginning.
        decoder = new TextDecoder();
        pending = "";
        characters = 0;
        cutNotice.hidden = true;
        box.replaceChildren();
        put(statusLine, "");
      },
      onBytes: add,
      onMessage({ error, ended, isCut }) {
        if (isCut) {
          cutNotice.hidden = false;
          return false;
        }
        if (pending) add(new TextEncoder().encode("\n"));
        if (box.childNodes.length === 0 && !error) put(statusLine, "The log is empty.");
        else put(statusLine, error ? error.detail : ended ? "The log has ended." : "");
        return true;
      },
      onLost: (why) => put(statusLine, why),
    });
  };

  /**
   * Lets the terminal set its styles through the CSSOM. The page's policy allows neither style
   * elements nor style attributes, and the terminal has no option for that.
   */
  const allowTerminalStyles = () => {
    const create = document.createElement;
    document.createElement = (name, options) => {
      if (name !== "style") return create.call(document, name, options);
      const sheet = new CSSStyleSheet();
      document.adoptedStyleSheets.push(sheet);
      const set = (text) => void sheet.replaceSync(text);
      return Object.defineProperty(create.call(document, "template"), "textContent", { set });
    };
    HTMLSpanElement.prototype.setAttribute = function (name, value) {
      if (name === "style") this.style.cssText = value;
      else Element.prototype.setAttribute.call(this, name, value);
    };
  };

  const SENT = {
    escape: "\x1b",
    tab: "\t",
    interrupt: "\x03",
    up: "\x1b[A",
    down: "\x1b[B",
    right: "\x1b[C",
    left: "\x1b[D",
  };

  const createTerminal = () => {
    const screen = $("#terminal");
    screen.hidden = false;
    allowTerminalStyles();
    const terminal = new Terminal({
      fontFamily: getComputedStyle(document.documentElement).getPropertyValue("--mono"),
      fontSize: 13,
      cursorBlink: true,
      minimumContrastRatio: 4.5,
      scrollback: 5_000,
      theme: { background: "#0f1216", foreground: "#e6eaf0" },
    });
    const fit = new FitAddon.FitAddon();
    terminal.loadAddon(fit);
    terminal.open(screen);
    fit.fit();
    new ResizeObserver(() => fit.fit()).observe(screen);
    // An on-screen keyboard covers half of the viewport.
    window.visualViewport?.addEventListener("resize", () => {
      const height = window.visualViewport.height;
      const isSmall = height < window.innerHeight * 0.8;
      screen.style.height = isSmall ? `${Math.max(120, height - 190)}px` : "";
      if (isSmall && screen.contains(document.activeElement)) screen.scrollIntoView();
    });
    return terminal;
  };

  const runTerminal = () => {
    const button = $("#terminal-open");
    const statusLine = $("#terminal-said");
    const keys = $("#keys");
    const encoder = new TextEncoder();
    let terminal;
    let socket;
    const { connect: path, status } = $("#terminal").dataset;
    // The entry exists only between pages, so that a copy of this tab does not take its shell.
    let pid = Number(sessionStorage.getItem(path)) || undefined;
    sessionStorage.removeItem(path);
    window.addEventListener("pagehide", () => {
      if (pid !== undefined) sessionStorage.setItem(path, pid);
    });
    let isControl = false;

    const isOpen = () => socket?.readyState === WebSocket.OPEN;
    const sendSize = () => {
      const size = { columns: terminal.cols, rows: terminal.rows };
      if (isOpen()) socket.send(JSON.stringify({ size }));
    };
    const setControl = (next) => {
      isControl = next;
      $('[data-key-of-terminal="control"]').setAttribute("aria-pressed", String(next));
    };
    const type = (text) => {
      if (!isOpen()) return;
      const code = text.toUpperCase().charCodeAt(0);
      const isLetter = isControl && text.length === 1 && code >= 64 && code < 96;
      setControl(false);
      socket.send(encoder.encode(isLetter ? String.fromCharCode(code & 31) : text));
    };
    const copyOrPaste = (event) => {
      const key = event.key.toLowerCase();
      if (event.type !== "keydown" || !(event.ctrlKey || event.metaKey) || event.altKey)
        return true;
      // The browser pastes.
      if (key === "v") return false;
      if (key !== "c" || !terminal.hasSelection()) return true;
      event.preventDefault();
      void navigator.clipboard?.writeText(terminal.getSelection());
      terminal.clearSelection();
      return false;
    };
    const create = () => {
      terminal = createTerminal();
      terminal.onData(type);
      terminal.onBinary((text) => {
        if (isOpen()) socket.send(Uint8Array.from(text, (byte) => byte.charCodeAt(0)));
      });
      terminal.onResize(sendSize);
      terminal.attachCustomKeyEventHandler(copyOrPaste);
      keys.hidden = false;
    };
    const end = (text, keptPid) => {
      pid = keptPid;
      socket = undefined;
      terminal.options.disableStdin = true;
      put(statusLine, text);
      put(button, pid === undefined ? "Open another terminal" : "Connect again");
      button.hidden = false;
    };
    const endText = ({ code, signal }) =>
      signal > 0
        ? `The shell was ended by signal ${signal}.`
        : `The shell has ended with code ${code}.`;

    const start = () => {
      button.hidden = true;
      put(statusLine, "Connecting.");
      if (terminal === undefined) create();
      else if (pid === undefined) terminal.reset();
      void keepOpen({
        path,
        plan: () => ({ terminal: { columns: terminal.cols, rows: terminal.rows }, pid }),
        opened(next) {
          socket = next;
        },
        onBytes: (bytes) => terminal.write(bytes),
        onMessage({ started, exited, error, lostInput }) {
          if (lostInput) {
            put(statusLine, `Some input has not reached the shell: ${lostInput.detail}`);
            return false;
          }
          if (started) {
            put(
              statusLine,
              pid === undefined ? "" : "Connected again. Output since then is missing.",
            );
            pid = started.pid;
            terminal.options.disableStdin = false;
            sendSize();
            terminal.focus();
            return false;
          }
          if (exited) end(endText(exited));
          else if (error?.code === "sandbox_unavailable") return false;
          // The shell of a paused sandbox continues with the resume.
          else if (error?.code === "wrong_status") end(error.detail, pid);
          else if (error) end(pid === undefined ? error.detail : "The shell has ended.");
          return true;
        },
        onLost(why) {
          terminal.options.disableStdin = true;
          put(statusLine, why);
        },
      });
    };

    button.hidden = false;
    button.addEventListener("click", start);
    // A connection could resume a paused sandbox.
    if (pid !== undefined && status === "RUNNING") start();
    else if (pid !== undefined) put(button, "Connect again");
    // The text field keeps the focus, so that the on-screen keyboard stays open.
    keys.addEventListener("pointerdown", (event) => event.preventDefault());
    keys.addEventListener("click", async ({ target }) => {
      const key = target.dataset.keyOfTerminal;
      if (key === "control") setControl(!isControl);
      else if (key === "paste") {
        const text = await navigator.clipboard?.readText().catch(() => undefined);
        if (text === undefined)
          put(statusLine, "This browser lets you paste only by its own menu.");
        else terminal.paste(text);
      } else if (key in SENT) type(SENT[key]);
      terminal.focus();
    });
  };

  /** Sends files with their progress. The form also works by itself. */
  const sendFiles = (event) => {
    event.preventDefault();
    const form = event.target;
    const button = form.querySelector("[type=submit]");
    const [box] = form.querySelectorAll("[data-progress]");
    const [bar] = box.querySelectorAll("progress");
    const [statusLine] = box.querySelectorAll("[role=status]");
    const request = new XMLHttpRequest();
    const fail = (why) => {
      put(statusLine, why);
      button.disabled = false;
    };
    button.disabled = true;
    box.hidden = false;
    put(statusLine, "Sending; keep this page open.");
    request.upload.onprogress = ({ loaded, total }) => {
      bar.value = (100 * loaded) / total;
      if (loaded === total) put(statusLine, "Sent. The sandbox is writing the last of it.");
    };
    request.onload = () => {
      if (request.status < 400) location.assign(request.responseURL);
      else fail(readReason(request.responseText, request.status));
    };
    request.onerror = () => fail("The connection was lost. Files that were sent whole are there.");
    request.open("POST", form.action);
    // Browsers send the names `"` and `%22` alike, and change line breaks in fields.
    const data = new FormData(form);
    const files = data.getAll("file");
    data.delete("file");
    data.set("path", encodeURIComponent(form.elements.path.value));
    data.set("names", "encoded");
    for (const file of files) data.append("file", file, encodeURIComponent(file.name));
    request.send(data);
  };

  if ($("#console")) showLog();
  if ($("#terminal-open")) runTerminal();
  $("form[data-upload]")?.addEventListener("submit", sendFiles);
})();
