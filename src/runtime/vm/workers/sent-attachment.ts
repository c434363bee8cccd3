/** Passes an attachment from its worker to the main thread. */
import type { Writable } from "node:stream";
import { finished } from "node:stream/promises";
import type { Clock, GuestAttachment } from "../../../domain/index.ts";
import {
  BorrowedConnection,
  type LentConnection,
} from "../../../system/threads/lent-connection.ts";
import { type EventOptions, writeProcessEvents } from "../../../formats/envd/process-events.ts";
import { expose } from "../../../system/threads/remote.ts";

export function sendAttachment(attachment: GuestAttachment, clock: Clock) {
  const { pid, hasStartedMain, takesInput, position, inputTaken, events } = attachment;
  let body: Writable | undefined;
  let hasLeft = false;
  const remote = expose({
    attachment,
    async writeEvents(connection: LentConnection, options: EventOptions): Promise<void> {
      if (hasLeft) return;
      body = new BorrowedConnection(connection);
      void writeProcessEvents(body, events, { ...options, clock });
      await finished(body);
    },
    leave(): void {
      hasLeft = true;
      body?.destroy();
      events.leave();
    },
  });
  return { pid, hasStartedMain, takesInput, position, inputTaken, remote };
}

export function receiveAttachment(sent: ReturnType<typeof sendAttachment>): GuestAttachment {
  const { remote, ...facts } = sent;
  const events = {
    next: () => remote.attachment.events.next(),
    writeTo: (connection: LentConnection, options: EventOptions) =>
      remote.writeEvents(connection, options),
    leave: () => remote.leave.notify(),
  };
  return {
    ...facts,
    events,
    write: (input) => remote.attachment.write(input).catch(() => false),
    endInput: () => remote.attachment.endInput.notify(),
    confirm: (position) => remote.attachment.confirm.notify(position),
    release: () => remote.attachment.release().catch(() => false),
  };
}
