/** The main thread's side of a guest's links. */
import type { GuestLinks } from "../../../domain/index.ts";
import { expose, type Remote } from "../../../system/threads/remote.ts";
import { MessageCounters } from "./message-counters.ts";
import type { ServedGuest } from "./served-guest.ts";
import { assertAgentCan } from "../../old-guests/index.ts";

const ignore = (): void => undefined;

export function createRemoteLinks(guest: Remote<ServedGuest>, protocol: number): GuestLinks {
  let lastId = 0;
  return {
    async openNetworks(networks, to) {
      const link = await guest.client.links.openNetworks(networks, to);
      return { ...link, closed: link.closed.catch(ignore) };
    },
    attachFolder(folder, inner, onRequest) {
      assertAgentCan({ protocol }, "link", "a client's folders");
      const [id, counters] = [++lastId, new MessageCounters()];
      let isOpen = true;
      const onMessage = (request: Uint8Array): void => {
        counters.onReceived("fromGuest", request);
        if (isOpen) onRequest(request);
      };
      const end = { id, counters: counters.memory, listener: expose({ onMessage }) };
      // After a failure the worker does not know the link, which then counts as closed.
      guest.links.attachFolder(end, folder, inner).catch(ignore);
      return {
        send(message) {
          if (!isOpen) return;
          counters.onSent("toGuest", message);
          guest.links.send.notify(id, message);
        },
        backlog: () => (isOpen ? counters.backlog : 0),
        drained: () => guest.links.drained(id).catch(ignore),
        closed: guest.links
          .awaitClose(id)
          .catch(ignore)
          .finally(() => (isOpen = false)),
        close() {
          isOpen = false;
          guest.links.close.notify(id);
        },
      };
    },
    awaitFolders: (folders) => guest.client.links.awaitFolders(folders),
    completeMounts: (folders, options) => guest.client.links.completeMounts(folders, options),
  };
}
