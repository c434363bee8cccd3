import type { AppError } from "../../domain/index.ts";
import { html, nothing, type Html } from "../frame/html.ts";
import { formFields, type PageContext } from "../frame/layout.ts";
import { sentence } from "../models/templates.ts";

const signedIn = (page: PageContext): Html =>
  html`<section class="card confirm">
    <h1>You are signed in</h1>
    <p class="lead">
      As ${page.access.name ?? ""} with the role ${page.access.caller?.role ?? ""} on
      ${page.nodeId}, for twelve hours at most or until the daemon is started again.
    </p>
    <form method="post" action="/ui/sign-out">
      ${formFields(page)}
      <div class="acts"><button type="submit" class="btn">Sign out</button></div>
    </form>
  </section>`;

/** Sign-in form. The token is never shown again, and the browser does not store it. */
export function signInPage(page: PageContext, next: string, error?: AppError): Html {
  if (page.access.name !== undefined && error === undefined) return signedIn(page);
  if (!page.access.required) {
    return html`<section class="card confirm">
      <h1>No sign-in needed</h1>
      <p class="lead">
        ${page.nodeId} has no token yet, and admits the users of its host who may open its socket.
      </p>
      <p><a class="btn" href="/ui/">Overview</a></p>
    </section>`;
  }
  return html`<section class="card confirm">
    <h1>Sign in</h1>
    ${page.access.hasEnded && html`<p class="attention">Your session has ended: its token was revoked or has expired, its project was suspended, or its time is over. A restart of the daemon also ends it.</p>`}
    <p class="lead">
      ${page.nodeId} requires a token from everybody. Any access token is good (<code
        >templatecenter token create</code
      >), and so is the one in the file that <code>api_token_file</code> of its configuration names.
    </p>
    ${error === undefined ? nothing : html`<p class="err" role="alert">${sentence(error.message)}</p>`}
    <form method="post" action="/ui/sign-in">
      ${formFields(page)}<input type="hidden" name="next" value="${next}" />
      <div class="field">
        <label for="api-token">Token</label
        ><input
          id="api-token"
          name="api_token"
          type="password"
          required
          maxlength="4096"
          autocomplete="off"
          spellcheck="false"
          ${error === undefined ? nothing : html` aria-invalid="true"`}
        />
      </div>
      <div class="acts">
        <button type="submit" class="btn primary">Sign in</button>
      </div>
    </form>
  </section>`;
}
