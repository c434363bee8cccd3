/** Collects what a forwarded request carries along. */
import { CLIENT_HOST_HEADER, type AppContext } from "../kit/ports.ts";
import { traceHeader } from "../middleware/tracing.ts";

/** Returns what another member needs to continue the request: its caller, host name and trace. */
export const forwardingContext = (c: AppContext, via: string) => ({
  onBehalfOf: { caller: c.get("caller"), from: c.get("from"), via },
  headers: { [CLIENT_HOST_HEADER]: c.req.header("host") ?? "", ...traceHeader(c) },
});
