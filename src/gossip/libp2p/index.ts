/** Only this folder imports libp2p. */
export { newIdentity, openIdentity } from "./identity.ts";
export type { TransportOptions } from "./options.ts";
export { createTransport } from "./transport.ts";
