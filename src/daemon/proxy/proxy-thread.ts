/** The entry of each of the proxy's threads. */
import { createSecureContext } from "node:tls";
import { workerData, type MessagePort } from "node:worker_threads";
import type { CheckedRequest, ProxyClients } from "../../domain/index.ts";
import { realClock } from "../../system/clock.ts";
import { ThreadLink } from "../host/threads/thread-link.ts";
import { type TrustPaths, TrustStore } from "../images/source/trust.ts";
import { createAuthority } from "./certificates.ts";
import { ConnectionBudget, type SharedBudget } from "./connection-budget.ts";
import type { RoutedPolicy } from "./proxy-client.ts";
import { ProxyServer, type ProxyServerDeps } from "./server.ts";
import { ignoreError } from "./sockets.ts";

export type MainMethods = {
  loadPolicy: ProxyServerDeps["loadPolicy"];
  onRequest: ProxyClients["onRequest"];
  warn: (message: string) => void;
};

const { port, trust, budget, index } = workerData as {
  port: MessagePort;
  trust: TrustPaths;
  budget: SharedBudget;
  index: number;
};
const clock = realClock;
const link = new ThreadLink(port, ignoreError);
const main = link.connect<MainMethods>();
const warn = (message: string): void => main.warn.notify(message);
const started = new TrustStore(trust, { warn })
  .contextFor("")
  .then(async (secureContext = createSecureContext()) => {
    const server: ProxyServer = new ProxyServer({
      clock,
      secureContext,
      budget: new ConnectionBudget(budget, index),
      loadPolicy: (...input) => main.loadPolicy(...input),
      onRequest: (...input) => main.onRequest.notify(...input),
    });
    const listening = await server.listen();
    // One guest's connection must not end those of all others. A message could quote a header.
    process.on("uncaughtException", ({ name, code = name, stack = "" }: NodeJS.ErrnoException) =>
      warn(`${code} ${stack.match(/^ +at .*/gm)?.join() ?? ""}`),
    );
    return { server, listening };
  });
// A thread that cannot listen ends with this error, and is started again.
void started.then();

const methods = {
  async add(token: string): Promise<number> {
    const { server, listening } = await started;
    server.add(token);
    return listening;
  },
  remove: async (token: string) => (await started).server.remove(token),
  refresh: async (token: string) => (await started).server.refresh(token),
  check: async (policy: RoutedPolicy, request: CheckedRequest) =>
    (await started).server.check(policy, request),
  createAuthority: (project: string | undefined) => createAuthority(project, clock.now()),
};
export type ThreadMethods = typeof methods;

link.serve(methods);
