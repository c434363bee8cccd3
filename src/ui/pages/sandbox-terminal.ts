/** The terminal and the log of a sandbox, which assets/sandbox.js connects. */
import { html, join, nothing, type Html } from "../frame/html.ts";
import { commandBox } from "../frame/bits.ts";
import { commandLines } from "../models/command-lines.ts";
import { hasEnded, sandboxPath } from "../models/sandboxes.ts";
import type { SandboxHead } from "./sandbox-head.ts";

const KEYS = [
  ["Esc", "escape"],
  ["Tab", "tab"],
  ["Ctrl", "control"],
  ["Ctrl C", "interrupt"],
  ["←", "left"],
  ["↑", "up"],
  ["↓", "down"],
  ["→", "right"],
  ["Paste", "paste"],
] as const;

/** The keys that on-screen keyboards lack. */
const keyBar = html`<div class="keys" role="group" aria-label="Keys" id="keys" hidden>
  ${join(
    KEYS.map(
      ([text, key]) =>
        html`<button type="button" class="btn" data-key-of-terminal="${key}">${text}</button>`,
    ),
  )}
</div>`;

export const sandboxTerminal = ({ box, denial }: SandboxHead): Html => {
  if (hasEnded(box)) return nothing;
  return html`<section id="terminal-part" hx-morph-skip>
    <h2>Terminal</h2>
    ${
      denial ??
      html`<div class="acts">
          <button type="button" class="btn primary" id="terminal-open" hidden>
            Open a terminal
          </button>
          <span id="terminal-said" class="dim" role="status"></span>
          <noscript>A terminal on the page needs JavaScript.</noscript>
        </div>
        <div
          id="terminal"
          data-connect="${sandboxPath(box.sandbox_id, "/connect")}"
          data-status="${box.status}"
          hidden
        ></div>
        ${keyBar}`
    }
    ${commandBox(commandLines.shell(box.sandbox_id), "Same as")}
  </section>`;
};

export const sandboxLog = ({ box, denial }: SandboxHead): Html => {
  const path = sandboxPath(box.sandbox_id, "/log");
  return html`<section id="log-part" hx-morph-skip>
    <div class="log-head">
      <h2 id="log-title">Log</h2>
      ${
        denial === undefined
          ? html`<span class="acts"
              ><a href="${path}">As text</a
              ><label class="follow" hidden
                ><input type="checkbox" id="follow" checked /> Follow</label
              ></span
            >`
          : nothing
      }
    </div>
    ${
      denial ??
      html`<p class="sub" id="console-cut" hidden>
          Earlier output is not shown here. “As text” has all that is kept.
        </p>
        <div
          class="log"
          role="log"
          aria-live="off"
          tabindex="0"
          aria-labelledby="log-title"
          id="console"
          data-connect="${sandboxPath(box.sandbox_id, "/connect")}"
        ></div>
        <p class="sub" id="console-said" role="status"></p>`
    }
    ${commandBox(commandLines.sandboxLog(box.sandbox_id), "Same as")}
  </section>`;
};
