/** A node in a namespace in which all sites share their servers. */
import { createServer } from "node:http";
import type { Server } from "node:net";
import { afterAll, beforeEach } from "vitest";
import { waitFor } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { openSecretServer } from "../../support/secret-server.ts";
import { encodeName, openSmallInternet } from "../../support/small-internet.ts";
import { runAt } from "./company-network.ts";

export const ALLOWED = "www.example.test";
export const OTHER = "other.test";
export const RULES = "--no-allow-internet-access --allow-out *.example.test";

/** Quotes bytes for the shell's printf. */
const toOctal = (bytes: Iterable<number>) =>
  Array.from(bytes, (byte) => `\\${byte.toString(8)}`).join("");

/** The following functions return scripts for a guest's busybox. */
export const sendBytes = (to: string, bytes: Iterable<number>): string =>
  `printf '${toOctal(bytes)}' | busybox nc ${to}`;

export function queryByTcp(name: string): string {
  const query = [0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0, ...encodeName(name), 0, 1, 0, 1];
  return `${sendBytes("10.0.2.3 53", [0, query.length, ...query])} | busybox od -An -tx1 -j5 -N1`;
}

export const download = (url: string, host = new URL(url).host): string =>
  `busybox wget -qO- --no-check-certificate --header 'Host: ${host}' ${url}`;

/** Gives the other site the allowed site's address, without a query. */
export const ADD_OTHER_HOST = `echo 11.0.0.1 ${OTHER} >>/etc/hosts`;

/** Registers its hooks in the calling test file. */
export async function useAllowListNode(servers: Record<number, Server> = {}, flags: string[] = []) {
  const web = await openSecretServer();
  const plain = createServer(web.handle as never);
  const internet = await openSmallInternet({ 80: plain, 443: web.server, ...servers });
  const { namespace, queries } = internet;
  const { daemon } = await startWebDaemon(flags, { namespace });
  const run = (line: string, ...last: string[]) => runAt(daemon, line, ...last);
  beforeEach(() => {
    web.seen.length = queries.length = 0;
  });
  afterAll(async () => {
    await daemon.remove();
    internet.close();
  });
  return {
    web,
    plain,
    daemon,
    namespace,
    queries,
    run,
    sh: (script: string, sandbox = "box") => run(`exec ${sandbox} sh -c`, script),
    listHosts: () => web.seen.map(({ headers }) => headers.host ?? headers[":authority"]),
    awaitLog: (text: string) => waitFor(text, async () => (await run("logs box")).includes(text)),
  };
}
