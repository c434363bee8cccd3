import type { AppError } from "../../domain/index.ts";
import { copyable, facts, prose } from "../frame/bits.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { describeAdvice } from "../models/advice.ts";

export function problemPage(error: AppError, requestId: string): Html {
  const { code, row, message, meta } = error;
  const advice = describeAdvice(error);
  const id = typeof meta["instance"] === "string" ? meta["instance"] : requestId;
  return html`<section class="card problem" id="confirm">
    <p class="crumb">${row.status}</p>
    <h1 id="confirm-title">${row.title.charAt(0).toUpperCase()}${row.title.slice(1)}</h1>
    <p class="lead">${message}</p>
    ${advice && html`<p><b>What to try</b> ${prose(advice)}</p>`}
    ${facts([
      ["Code", copyable(code)],
      ["Request", code === "internal" ? copyable(id) : undefined],
    ])}
    <p class="acts">
      ${code === "unauthorized" ? html`<a class="btn primary" href="/ui/sign-in">Sign in</a>` : nothing}<a
        class="btn"
        href="/ui/"
        >Overview</a
      >
    </p>
  </section>`;
}
