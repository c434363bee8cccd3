/** The terminal and the log of a sandbox, which assets/sandbox.js connects. */
import type { SandboxInfo } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";
import { commandBox } from "../frame/bits.ts";
import { commandLines } from "../models/command-lines.ts";
import { findObstacle } from "../models/sandbox-obstacles.ts";
import { sandboxPath } from "../models/sandboxes.ts";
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

/**
 * An update of the page changes only these attributes of a terminal or log. `data-state` differs
 * after each change that ends the sandbox's streams.
 */
const streamAttributes = (name: string, box: SandboxInfo): Html =>
  html`id="${name}-of-${box.sandbox_id}" data-connect="${sandboxPath(box.sandbox_id, "/connect")}"
  data-state="${[box.status, box.node_id, box.running_since, box.rolled_back_at].join(" ")}"`;

export function sandboxTerminal({ box, nodes, denial }: SandboxHead): Html {
  if (box.status === "DELETED") return nothing;
  const obstacle = findObstacle("shell", box, nodes);
  return html`<section id="terminal-part">
    <h2>Terminal</h2>
    ${
      denial ??
      html`<sandbox-terminal ${streamAttributes("terminal", box)}>
        ${obstacle === undefined ? nothing : html`<p class="dim" data-obstacle>${obstacle}</p>`}
        <div id="screen-of-${box.sandbox_id}" hx-morph-skip>
          <div class="acts">
            <button type="button" class="btn primary" id="terminal-open" hidden>
              Open a terminal
            </button>
            <span class="dim" role="status"></span>
            <noscript>A terminal on the page needs JavaScript.</noscript>
          </div>
          <div
            id="terminal"
            role="group"
            aria-label="Terminal"
            aria-describedby="terminal-hint"
            tabindex="0"
            hidden
          ></div>
          <p class="hint" id="terminal-hint" hidden>
            <kbd>Shift</kbd>+<kbd>Esc</kbd> leaves the terminal, and <kbd>Enter</kbd> returns to it.
          </p>
          ${keyBar}
        </div>
      </sandbox-terminal>`
    }
    ${obstacle === undefined ? commandBox(commandLines.shell(box.sandbox_id), "Shell") : nothing}
  </section>`;
}

export const sandboxLog = ({ box, denial }: SandboxHead): Html =>
  html`<section>
    ${
      denial === undefined
        ? html`<sandbox-log ${streamAttributes("log", box)}>
            <div id="lines-of-${box.sandbox_id}" hx-morph-skip>
              <div class="log-head">
                <h2 id="log-title">Log</h2>
                <span class="acts"
                  ><a href="${sandboxPath(box.sandbox_id, "/log")}">As text</a
                  ><label class="follow" hidden
                    ><input type="checkbox" id="follow" checked /> Follow</label
                  ></span
                >
              </div>
              <p class="sub" id="console-cut" hidden>
                Earlier output is not shown here. “As text” has all that is kept.
              </p>
              <div
                class="log"
                role="log"
                aria-live="off"
                tabindex="0"
                aria-labelledby="log-title"
                id="console"
              >
                <div></div>
              </div>
              <p class="sub" role="status"></p>
            </div>
          </sandbox-log>`
        : html`<h2>Log</h2>
            ${denial}`
    }
    ${commandBox(commandLines.sandboxLog(box.sandbox_id), "Log")}
  </section>`;
