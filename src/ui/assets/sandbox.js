/* The log and the terminal of a sandbox, and the progress of uploads. */
(() => {
  const $ = (selector) => document.querySelector(selector);
  const put = (element, text) => {
    if (element && element.textContent !== text) element.textContent = text;
  };
  const token = JSON.parse(document.body.getAttribute("hx-headers:inherited"))["X-CSRF-Token"];
  const RETRY_MS = { first: 500, last: 15_000 };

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

  /** Requests a socket's address, and opens the socket. */
  const connect = async (path, plan) => {
    const headers = { "content-type": "application/json", "x-csrf-token": token };
    const response = await fetch(path, { method: "POST", headers, body: JSON.stringify(plan) });
    if (!response.ok) {
      const refused = new Error(readReason(await response.text(), response.status));
      throw Object.assign(refused, { isRefusal: response.status < 500 });
    }
    const socket = new WebSocket((await response.json()).address);
    socket.binaryType = "arraybuffer";
    return socket;
  };

  /**
   * Keeps a socket to a sandbox open while `isWanted`. A subclass has `begin`, `plan`, `onBytes`,
   * `onMessage`, `onClose` and `onStateChange`.
   */
  class SandboxStream extends HTMLElement {
    static observedAttributes = ["data-state"];
    isWanted = false;
    socket;
    #hasBegun = false;
    #wake;

    // An update may move the element, or insert it before its children.
    connectedCallback() {
      queueMicrotask(() => {
        if (this.#hasBegun || !this.isConnected) return;
        this.#hasBegun = true;
        window.addEventListener("pagehide", () =>
          this.socket?.close(staysOnSite ? CLOSE_CODE.mayReturn : CLOSE_CODE.gone),
        );
        this.begin();
      });
    }

    disconnectedCallback() {
      queueMicrotask(() => {
        if (this.isConnected) return;
        this.isWanted = false;
        this.socket?.close(CLOSE_CODE.gone);
      });
    }

    attributeChangedCallback(_name, before, state) {
      if (before === state) return;
      this.#wake?.();
      this.onStateChange();
    }

    say(text) {
      put(this.querySelector("[role=status]"), text);
    }

    async keepOpen() {
      this.isWanted = true;
      for (let pause = RETRY_MS.first; this.isWanted;) {
        const [{ state }, began] = [this.dataset, Date.now()];
        const mayRetry = await this.#openOnce(state);
        if (!this.isWanted) return;
        if (Date.now() - began > RETRY_MS.last) pause = RETRY_MS.first;
        if (this.dataset.state === state)
          await new Promise((resolve) => {
            this.#wake = resolve;
            if (mayRetry) setTimeout(resolve, pause);
          });
        pause = this.dataset.state === state ? Math.min(pause * 2, RETRY_MS.last) : RETRY_MS.first;
      }
    }

    /** Resolves at the socket's end: with false if only a change of the sandbox can help. */
    async #openOnce(state) {
      let last;
      try {
        const socket = await connect(this.dataset.connect, this.plan());
        this.socket = socket;
        await new Promise((resolve, reject) => {
          socket.onerror = () => reject(new Error("This node has accepted no WebSocket."));
          socket.onopen = () => {
            socket.onerror = null;
            if (!this.isWanted) socket.close(CLOSE_CODE.gone);
            else if (this.dataset.state !== state) this.onStateChange();
          };
          socket.onmessage = ({ data }) => {
            if (typeof data !== "string") return this.onBytes(new Uint8Array(data));
            const message = JSON.parse(data);
            if (message.error ?? message.ended ?? message.exited) last = message;
            else this.onMessage(message);
          };
          socket.onclose = resolve;
        });
      } catch (error) {
        const code = error.isRefusal ? "forbidden" : undefined;
        last = { error: { code, detail: error.message } };
      }
      this.onClose(last ?? { error: { detail: "Connection lost. Trying again." } });
      if (last?.error?.code === "forbidden") return false;
      // The page may never learn of a short pause.
      return state.startsWith("RUNNING") || (!last?.ended && last?.error?.code !== "wrong_status");
    }
  }

  const MAX_LOG = { parts: 10_000, characters: 2_000_000 };
  const ESCAPES =
    /\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)|[()#][0-9A-Za-z]|[=>78A-Za-z])/g;

  /** Reads the log from its beginning with each socket, so that no line is lost or repeated. */
  class SandboxLog extends SandboxStream {
    #decoder;
    #pending = "";
    #characters = 0;

    begin() {
      this.querySelector(".follow").hidden = false;
      void this.keepOpen();
    }

    plan() {
      return {};
    }

    onStateChange() {
      if (this.socket?.readyState === WebSocket.OPEN) this.socket.close();
    }

    /** Only a socket that has the log sends this, so a failed try leaves the lines. */
    onMessage({ opened }) {
      [this.#decoder, this.#pending, this.#characters] = [new TextDecoder(), "", 0];
      const lines = $("#console > div");
      // A reader who has scrolled up keeps the place.
      lines.style.minHeight = $("#follow").checked ? "" : `${lines.offsetHeight}px`;
      lines.replaceChildren();
      $("#console-cut").hidden = !opened.isCut;
      this.say("");
    }

    onBytes(bytes) {
      const [box, lines] = [$("#console"), $("#console > div")];
      const text = this.#pending + this.#decoder.decode(bytes, { stream: true });
      // An escape sequence, or the end of a line, may be cut between two messages.
      const cut = /(?:\x1b[^\x1b]{0,40}|\r)$/.exec(text)?.index ?? text.length;
      const isWhole = text.slice(cut).replace(ESCAPES, "") !== text.slice(cut);
      const at = isWhole ? text.length : cut;
      this.#pending = text.slice(at);
      const plain = text.slice(0, at).replace(ESCAPES, "").replace(/\r+\n/g, "\n");
      lines.append(plain.replace(/[^\n]*\r/g, "").replace(/[\x00-\x08\x0b-\x1f]/g, ""));
      this.#characters += lines.lastChild.length;
      while (lines.childNodes.length > MAX_LOG.parts || this.#characters > MAX_LOG.characters) {
        this.#characters -= lines.firstChild.length;
        lines.firstChild.remove();
        $("#console-cut").hidden = false;
      }
      if (!$("#follow").checked) return;
      lines.style.minHeight = "";
      box.scrollTop = box.scrollHeight;
    }

    onClose({ error }) {
      if (!this.isConnected) return;
      if (error) return this.say(error.detail);
      if (this.#pending) this.onBytes(new TextEncoder().encode("\n"));
      this.say(this.#characters === 0 ? "The log is empty." : "The log has ended.");
    }
  }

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

  /** Unlike `reset()`, this waits for the output that the terminal has not drawn yet. */
  const RESET = "\x1bc";
  const SENT = {
    escape: "\x1b",
    tab: "\t",
    interrupt: "\x03",
    up: "\x1b[A",
    down: "\x1b[B",
    right: "\x1b[C",
    left: "\x1b[D",
  };

  /** Handles the keys that are the page's. No program can tell Shift+Esc from Esc. */
  const isForShell = (terminal, event) => {
    if (event.type !== "keydown" || event.altKey) return true;
    if (event.key === "Escape" && event.shiftKey) {
      event.preventDefault();
      $("#terminal").focus();
      return false;
    }
    const key = event.ctrlKey || event.metaKey ? event.key.toLowerCase() : "";
    // The browser pastes.
    if (key === "v") return false;
    if (key !== "c" || !terminal.hasSelection()) return true;
    event.preventDefault();
    void navigator.clipboard?.writeText(terminal.getSelection());
    terminal.clearSelection();
    return false;
  };

  const createTerminal = () => {
    const screen = $("#terminal");
    for (const part of [screen, $("#terminal-hint"), $("#keys")]) part.hidden = false;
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
    // Tab stops at the frame, so that it can pass the terminal in both directions.
    terminal.textarea.tabIndex = -1;
    screen.addEventListener("keydown", (event) => {
      if (event.target !== screen || event.key !== "Enter") return;
      event.preventDefault();
      terminal.focus();
    });
    terminal.attachCustomKeyEventHandler((event) => isForShell(terminal, event));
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

  const describeExit = ({ code, signal }) =>
    signal > 0
      ? `The shell was ended by signal ${signal}.`
      : `The shell has ended with code ${code}.`;

  class SandboxTerminal extends SandboxStream {
    #terminal;
    /** The daemon's key of the shell. */
    #shell;
    #isControl = false;
    #takesFocus = false;

    begin() {
      const { connect: entry } = this.dataset;
      // The entry exists only between pages, so that a copy of this tab does not take its shell.
      this.#shell = sessionStorage.getItem(entry) ?? undefined;
      sessionStorage.removeItem(entry);
      window.addEventListener("pagehide", () => {
        if (this.#shell !== undefined) sessionStorage.setItem(entry, this.#shell);
      });
      $("#terminal-open").addEventListener("click", () => this.#open());
      // The text field keeps the focus, so that the on-screen keyboard stays open.
      $("#keys").addEventListener("pointerdown", (event) => event.preventDefault());
      $("#keys").addEventListener("click", ({ target }) =>
        this.#press(target.dataset.keyOfTerminal),
      );
      if (this.#shell === undefined) $("#terminal-open").hidden = false;
      else this.#open();
    }

    #open() {
      $("#terminal-open").hidden = true;
      this.say("Connecting.");
      this.#takesFocus = true;
      if (this.#terminal === undefined) {
        this.#terminal = createTerminal();
        this.#terminal.onData((text) => this.#type(text));
        this.#terminal.onBinary((text) =>
          this.#send(Uint8Array.from(text, (byte) => byte.charCodeAt(0))),
        );
        this.#terminal.onResize(() => this.#sendSize());
      }
      this.#terminal.reset();
      void this.keepOpen();
    }

    plan() {
      const { cols: columns, rows } = this.#terminal;
      return { terminal: { columns, rows }, shell: this.#shell };
    }

    /** The shell's output stays open during a pause, but keys would have no effect. */
    onStateChange() {
      if (this.#shell !== undefined && !this.dataset.state.startsWith("RUNNING"))
        this.socket?.close(CLOSE_CODE.mayReturn);
    }

    onBytes(bytes) {
      this.#terminal.write(bytes);
    }

    onMessage({ started, lostInput }) {
      if (lostInput) return this.say(`Some input has not reached the shell: ${lostInput.detail}`);
      const [terminal, { socket }, isNew] = [this.#terminal, this, this.#shell === undefined];
      this.#shell = started.shell;
      this.#sendSize();
      // Without input, because the kept output may have questions that a terminal answers.
      terminal.options.disableStdin = true;
      if (started.kept !== "") terminal.write(RESET);
      terminal.write(Uint8Array.fromBase64(started.kept), () => {
        if (socket.readyState !== WebSocket.OPEN) return;
        terminal.options.disableStdin = false;
        this.say(
          isNew ? "" : `Connected again.${started.hasGap ? " Some output may be missing." : ""}`,
        );
        if (this.#takesFocus) terminal.focus();
        this.#takesFocus = false;
      });
    }

    onClose({ error, exited }) {
      if (!this.isConnected) return;
      this.#terminal.options.disableStdin = true;
      if (error && this.#shell !== undefined) {
        const isPaused = error.code === "wrong_status";
        return this.say(isPaused ? "The shell waits until the sandbox runs again." : error.detail);
      }
      [this.isWanted, this.#shell] = [false, undefined];
      this.say(error?.detail ?? (exited ? describeExit(exited) : "The shell has ended."));
      put($("#terminal-open"), "Open another terminal");
      $("#terminal-open").hidden = false;
    }

    #send(data) {
      if (this.socket?.readyState === WebSocket.OPEN) this.socket.send(data);
    }

    #sendSize() {
      this.#send(JSON.stringify({ size: this.plan().terminal }));
    }

    #setControl(isControl) {
      this.#isControl = isControl;
      $('[data-key-of-terminal="control"]').setAttribute("aria-pressed", String(isControl));
    }

    #type(text) {
      const code = text.toUpperCase().charCodeAt(0);
      const isLetter = this.#isControl && text.length === 1 && code >= 64 && code < 96;
      this.#setControl(false);
      this.#send(new TextEncoder().encode(isLetter ? String.fromCharCode(code & 31) : text));
    }

    async #press(key) {
      if (key === "control") this.#setControl(!this.#isControl);
      else if (key === "paste") {
        const text = await navigator.clipboard?.readText().catch(() => undefined);
        if (text === undefined) this.say("This browser lets you paste only by its own menu.");
        else this.#terminal.paste(text);
      } else if (key in SENT) this.#type(SENT[key]);
      this.#terminal.focus();
    }
  }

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
      if (request.status < 400)
        location.assign(request.getResponseHeader("location") ?? request.responseURL);
      else fail(readReason(request.responseText, request.status));
    };
    request.onerror = () => fail("The connection was lost. Files that were sent whole are there.");
    request.open("POST", form.action);
    // Browsers send the names `"` and `%22` alike.
    const data = new FormData(form);
    const files = data.getAll("file");
    data.delete("file");
    data.set("names", "encoded");
    for (const file of files) data.append("file", file, encodeURIComponent(file.name));
    request.send(data);
  };

  customElements.define("sandbox-log", SandboxLog);
  customElements.define("sandbox-terminal", SandboxTerminal);
  document.addEventListener("submit", (event) => {
    if (event.target.matches("[data-upload]")) sendFiles(event);
  });
})();
