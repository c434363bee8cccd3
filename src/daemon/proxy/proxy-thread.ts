/** The entry of each of the proxy's threads. */
import { createSecureContext, type SecureContext } from "node:tls";
import { workerData } from "node:worker_threads";
import type { CheckedRequest, ProxyClients } from "../../domain/index.ts";
import { realClock } from "../../system/clock.ts";
import { linkToParent } from "../../system/threads/linked-thread.ts";
import { type TrustPaths, TrustStore } from "../../images/source/trust.ts";
import { createAuthority } from "./certificates.ts";
import { ConnectionBudget, type SharedBudget } from "./connection-budget.ts";
import type { RoutedPolicy } from "./proxy-client.ts";
import { ProxyServer, type ProxyServerDeps } from "./server.ts";
import { ignoreError } from "./sockets.ts";

const TRUST_MS = 1_000;
const DEFAULT_TRUST = createSecureContext();

export type MainMethods = {
  loadPolicy: ProxyServerDeps["loadPolicy"];
  onRequest: ProxyClients["onRequest"];
  warn: (message: string) => void;
};

const { trust, budget, index } = workerData as {
  trust: TrustPaths;
  budget: SharedBudget;
  index: number;
};
const clock = realClock;
const link = linkToParent(ignoreError);
const main = link.connect<MainMethods>();
const warn = (message: string): void => main.warn.notify(message);
const store = new TrustStore(trust, { warn });

/** Follows changes of the files. While they cannot be read, the earlier authorities stay. */
function followTrust(first: SecureContext): () => Promise<SecureContext> {
  let latest = { context: Promise.resolve(first), until: clock.monotonic() + TRUST_MS };
  return () => {
    if (latest.until > clock.monotonic()) return latest.context;
    const earlier = latest.context;
    const context = store.contextFor("").then(
      (found) => found ?? DEFAULT_TRUST,
      () => earlier,
    );
    latest = { context, until: clock.monotonic() + TRUST_MS };
    return context;
  };
}

const started = store.contextFor("").then(async (secureContext = DEFAULT_TRUST) => {
  const server = new ProxyServer({
    clock,
    readTrust: followTrust(secureContext),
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
