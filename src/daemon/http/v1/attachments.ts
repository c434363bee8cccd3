/** The route that carries a process's input and output, and continues them after a lost connection. */
import type { Writable } from "node:stream";
import {
  AppError,
  type AttachmentRequest,
  type GuestAttachment,
  type GuestProcess,
  LIMITS,
  attachmentEventSchema,
  attachmentMessageSchema,
  attachmentRequestSchema,
  withTimeLimit,
} from "../../../domain/index.ts";
import { toErrorEvent, toLine } from "../../../formats/envd/process-events.ts";
import { type AppContext, type RouteDeps, listenerKind } from "../kit/ports.ts";
import { param, route } from "../kit/route.ts";
import { borrowBody } from "../kit/upload.ts";
import { writtenResponse } from "../kit/written-body.ts";
import { unlessMissing } from "../scope/project-scope.ts";
import { AttachmentBody } from "./attachment-body.ts";
import { BYTES, LINES, guestRoute, onResponseEnd, requireGuests } from "./guest-routes.ts";
import { sendEvents } from "./process-output.ts";
import { Config, readConfigAndState } from "./sandbox-configs.ts";

const MAX_MESSAGE_BYTES = 1_024;
const FIRST_LINE_MS = 30_000;
const COMMAND_GONE =
  "a rollback or a restart of the sandbox has ended the command, or its client was away for too long";

type Guests = ReturnType<typeof requireGuests>;

async function readRequest({ clock }: RouteDeps, body: AttachmentBody): Promise<AttachmentRequest> {
  const reading = body.readLine(attachmentRequestSchema, LIMITS.commandBodyBytes);
  const request = await withTimeLimit(reading, { clock, ms: FIRST_LINE_MS });
  if (request !== undefined) return request;
  throw new AppError("invalid_request", "the body must begin with a line that has `to` and `key`");
}

function findProcess(
  guests: Guests,
  id: string,
  request: AttachmentRequest,
): Promise<GuestProcess> {
  switch (request.to) {
    case "command": {
      const { to, key, position, ...command } = request;
      return guests.start(id, command, key);
    }
    case "main":
      return guests.startPendingMain(id, request.key);
    case "pid":
      return guests.process(id, request.pid);
    case "key":
      throw new AppError("not_found", COMMAND_GONE);
  }
}

async function attach(guests: Guests, id: string, request: AttachmentRequest) {
  const { key, position } = request;
  if (position !== undefined) {
    // A client that only returns must not undo a pause.
    const guest = await guests.access(id, { resumes: request.to !== "key" });
    const known = await guest.reattach(key, position);
    if (known !== undefined) return known;
  }
  return (await findProcess(guests, id, request)).attach(key);
}

/** @returns whether the client has said that it leaves */
async function passMessages(
  body: AttachmentBody,
  attachment: GuestAttachment,
  onInputEnd: () => void,
): Promise<boolean> {
  for (;;) {
    const message = await body.readLine(attachmentMessageSchema, MAX_MESSAGE_BYTES);
    if (message === undefined) return false;
    if (message.received !== undefined) attachment.confirm(message.received);
    for await (const part of body.readBytes(message.stdin ?? 0)) await attachment.write(part);
    if (message.stdin_end) {
      attachment.endInput();
      onInputEnd();
    }
    if (message.leave) return true;
  }
}

/** @returns the function to call when the client has said that it leaves */
function watchClient(
  deps: RouteDeps,
  c: AppContext,
  attachment: GuestAttachment,
  detach: (how: { readonly mayReturn: boolean }) => void,
) {
  let hasLeft = false;
  const onClose = async (): Promise<void> => {
    attachment.events.leave();
    if (hasLeft) return detach({ mayReturn: false });
    // Nothing cuts a Unix socket. Its client has ended, unless the daemon stops or has lost the guest.
    const isLocal = listenerKind(c) === "unix" && !deps.streams.closing.aborted;
    const isReleased = isLocal && (await attachment.release());
    detach({ mayReturn: !isReleased });
  };
  onResponseEnd(c, () => void onClose());
  return (): void => {
    hasLeft = true;
    void attachment.release();
  };
}

export const attachmentRoute = route(
  {
    method: "post",
    path: "/v1/sandboxes/{id}/processes/attachment/input",
    role: "use",
    target: "sandbox",
    ownership: "sandbox",
    ...guestRoute,
    summary: "Start or follow a process, with input and output that outlast the connection",
    tag: "sandboxes",
    upload: { type: BYTES, interactive: true },
    responses: {
      200: {
        description:
          "one event per line; docs/internals/attachments.md describes the request's and the " +
          "response's body",
        contentType: LINES,
        schema: attachmentEventSchema.extend({
          config: Config.optional().describe(
            "the sandbox's configuration; sent after the start of a stored main command",
          ),
        }),
      },
    },
  },
  async (deps, c) => {
    const guests = requireGuests(deps);
    const body = new AttachmentBody(borrowBody(c));
    const request = await readRequest(deps, body);
    // Only the program: its arguments may be secrets.
    if (request.to === "command") c.set("object", request.command[0] ?? "");
    const { sandbox_id } = deps.services.sandboxes.get(param(c));
    const attachment = await attach(guests, sandbox_id, request);
    const isMain = attachment.hasStartedMain ?? (request.to === "command" && request.main === true);
    const mainClient = isMain ? guests.attach(sandbox_id) : undefined;
    const endConnection = guests.noteAttachment(sandbox_id, request.key);
    const noteLeave = watchClient(deps, c, attachment, (how) => {
      mainClient?.detach(how);
      endConnection(how);
    });
    const { pid, position, inputTaken, takesInput: stdin, events } = attachment;
    const config =
      request.to === "main"
        ? unlessMissing("sandbox_not_found", () => readConfigAndState(deps, c))
        : undefined;
    const first = {
      started: { pid, sandbox_id, position, stdin },
      input_taken: inputTaken,
      config,
    };
    // After the exit, the response stays open for the client's `leave`.
    const serve = async (response: Writable): Promise<void> => {
      const sending = sendEvents(deps, response, first, events);
      let last = "";
      try {
        if (await passMessages(body, attachment, () => mainClient?.endInput())) noteLeave();
        else await sending.done;
      } catch (error) {
        last = toLine(toErrorEvent(error));
      }
      await sending.stop();
      response.end(last);
    };
    const headers = { "content-type": LINES, "x-accel-buffering": "no" };
    return writtenResponse(c, headers, (response) => void serve(response));
  },
);
