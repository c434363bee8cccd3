/** A sandbox that may reach one domain sends nothing to another, even at the same address. */
import { createServer } from "node:https";
import { beforeAll, expect, test } from "vitest";
import { createAuthority, issueCertificate } from "../../src/daemon/proxy/certificates.ts";
import {
  ADD_OTHER_HOST,
  ALLOWED,
  OTHER,
  RULES,
  download,
  queryByTcp,
  useAllowListNode,
} from "./setup/allow-list-node.ts";

const hellos: string[] = [];
const server = createServer({
  ...(await issueCertificate(await createAuthority("sites", Date.now()), ALLOWED, Date.now())),
  // busybox's client needs SHA-1.
  ciphers: "ECDHE+AES:@SECLEVEL=0",
  sigalgs: "RSA+SHA256:RSA+SHA1",
  SNICallback(name, done) {
    hellos.push(name);
    done(null);
  },
});
const { web, run, sh, queries, listHosts, awaitLog } = await useAllowListNode({ 443: server });
server.on("request", web.handle as never);

beforeAll(async () => {
  expect(await run(`sandbox run web --name box ${RULES}`)).toContain("sb-");
});

test("the name server gets no query for another name, by UDP or TCP", async () => {
  expect(await sh(`busybox nslookup udp.${OTHER}`)).toContain("NXDOMAIN");
  expect(await sh(queryByTcp(`tcp.${OTHER}`))).toBe(" 83");
  await sh(`busybox nslookup direct.${OTHER} 11.0.0.53`);
  expect(queries).toEqual([]);
  expect(await sh(queryByTcp(ALLOWED))).toBe(" 80");
  expect(queries).toHaveLength(1);
  for (const label of ["udp", "tcp"]) await awaitLog(`refused DNS for ${label}.${OTHER}:`);
});

test.each([
  ["http", 80, "403 Forbidden"],
  ["https", 443, "alert code 49"],
])("two sites at one address get different verdicts by %s", async (scheme, port, refusal) => {
  expect(await sh(download(`${scheme}://${ALLOWED}/`))).toMatch(/^got /);
  expect(await sh(`${ADD_OTHER_HOST}; ${download(`${scheme}://${OTHER}/`)}`)).toContain(refusal);
  expect(listHosts()).toEqual([ALLOWED]);
  expect(hellos).toEqual(scheme === "https" ? [ALLOWED] : []);
  await awaitLog(`refused TCP to ${OTHER} at 11.0.0.1:${port}:`);
});
