/** Passes bundles between the browser and the API, without keeping them in memory. */
import type { Hono } from "hono";
import { AppError, isAppError } from "../../domain/index.ts";
import type { Action } from "../actions/action.ts";
import { BUNDLE_ACTIONS } from "../actions/bundles.ts";
import { describeForm, runAction } from "./action-forms.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import {
  assertAllowed,
  assertToken,
  catchRefusal,
  leaveAuditToApi,
  readValues,
  showForm,
  showOutcome,
} from "./form-requests.ts";
import { createSubmissions, submissionKey } from "./submissions.ts";

const download: Action = BUNDLE_ACTIONS.download;
const upload: Action = BUNDLE_ACTIONS.upload;

/** Closes the connection if the bundle breaks off, so that no browser takes a part for the whole. */
function passOn(c: UiContext, { body, headers }: Response): Response {
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
  body?.pipeTo(writable, { preventAbort: true }).catch((error: unknown) => {
    c.env?.outgoing?.destroy();
    return writable.abort(error);
  });
  return new Response(readable, { headers });
}

export function registerBundles(app: Hono<UiEnv>, ui: Ui): void {
  app.post(download.path, async (c) => {
    assertAllowed(ui, c, download);
    const values = await readValues(c);
    leaveAuditToApi(c);
    const { state, buildRequest } = await describeForm(ui, c, download, values);
    const { signal } = c.req.raw;
    const sent = await catchRefusal(() => c.get("visitor").send(buildRequest(false), { signal }));
    return isAppError(sent) ? showForm(ui, c, { ...state, refusal: sent }) : passOn(c, sent);
  });

  const submissions = createSubmissions<Awaited<ReturnType<typeof runAction>>>();
  app.post(ui.uploadPath(upload.path), async (c) => {
    assertAllowed(ui, c, upload);
    const { fields, file, close } = await ui.openForm(c.req.raw);
    try {
      assertToken(c, fields["csrf_token"]);
      leaveAuditToApi(c);
      const { state, buildRequest } = await describeForm(ui, c, upload, fields);
      const done = await catchRefusal(() =>
        submissions.once(submissionKey(c, fields), async () => {
          if (file === undefined) throw new AppError("invalid_request", "choose a bundle file");
          const content = { type: "application/x-tar", bytes: ReadableStream.from(file) };
          const options = { content, signal: c.req.raw.signal };
          return runAction(upload, undefined, c.get("visitor"), buildRequest(false), options);
        }),
      );
      if (isAppError(done)) return await showForm(ui, c, { ...state, refusal: done });
      return await showOutcome(ui, c, upload, done, state.back);
    } finally {
      await close();
    }
  });
}
