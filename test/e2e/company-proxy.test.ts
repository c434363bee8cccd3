/** A node whose only way out is a Squid that demands a login and inspects HTTPS, with a silent DNS. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { makeCertificate } from "../support/certificates.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { VALUE } from "../support/secret-server.ts";
import { SQUID_PORTS } from "../support/squid.ts";
import {
  NAME_SERVERS,
  PASSWORD_FORMS,
  PROXY_HOST,
  openCompanyNetwork,
  runAt,
  serveImage,
  toProxyUrl,
} from "./setup/company-network.ts";

const HOST = "api.example.test";
const PROXY = `${PROXY_HOST}:${SQUID_PORTS.inspecting}`;
const { dir, namespace, web, squid, close } = await openCompanyNetwork(NAME_SERVERS.silent);
const caFile = join(dir, "ca.pem");
let daemon: TestDaemon;
/** All that commands and guests have printed. */
let printed = "";

async function run(line: string, ...last: string[]): Promise<string> {
  const output = await runAt(daemon, line, ...last);
  printed += output;
  return output;
}
const sh = (script: string) => run("exec box sh -c", script);
const get = (url: string) =>
  sh(`busybox wget -qO- --no-check-certificate --header "Authorization: $KEY" ${url}`);
/** Shows the bodies of errors, which wget drops. */
const send = (to: string, head: string) =>
  sh(`printf '${head}\\r\\nConnection: close\\r\\n\\r\\n' | busybox nc ${to}`);

beforeAll(async () => {
  await assembleDemoImage(join(dir, "image"));
  serveImage(web, "demo", join(dir, "image"));
  const env = {
    TEMPLATECENTER_PROXY: toProxyUrl(SQUID_PORTS.inspecting),
    TEMPLATECENTER_CA_FILE: caFile,
  };
  ({ daemon } = await startWebDaemon(["--guest-network-allow", PROXY], { namespace, env }));
  await run(`secret create KEY --host ${HOST}`);
  await run("sandbox run web --name box --secret KEY");
});
afterAll(async () => {
  await daemon.remove();
  await close();
});

test("the node and its guests work through the proxy, under their rules, and show no password", async () => {
  // Without the proxy's certificate, doctor, a pull and a secret's request name ca_file.
  const findings = await run("doctor");
  expect(findings).toMatch(/fail +proxy .* unknown authority\n +fix: .*ca_file/);
  expect(findings).toMatch(/fail +ca_file .* does not exist/);
  expect(await run("pull registry.example.test/demo")).toMatch(/not trusted.* ca_file/);
  expect(await get(`https://${HOST}/`)).toContain("502");
  expect(await run("sandbox requests box --json")).toContain("ca_file");
  expect(web.seen).toEqual([]);

  // With the certificate, and without a restart, the node pulls an image and adds a secret.
  writeFileSync(caFile, squid.authority);
  const repaired = await run("doctor --url https://registry.example.test");
  expect(repaired).toMatch(/ok +proxy +https:..registry.example.test responds through the proxy/);
  expect(repaired).not.toMatch(/(warn|fail) +(proxy|ca_file)/);
  await run("pull registry.example.test/demo");
  expect(await run("images")).toContain("registry.example.test/demo");
  expect(squid.readLog()).toContain("node GET https://registry.example.test/v2/demo/blobs/");
  await waitFor("the secret's request", async () => /got \*+/.test(await get(`https://${HOST}/`)));
  expect(web.lastAuthorization()).toBe(VALUE);

  // A guest that is older than the certificate gets it, and a changed one too.
  const readTrusted = () =>
    sh('cat "$SSL_CERT_FILE"; echo; echo and; cat "$NODE_EXTRA_CA_CERTS"').then((text) =>
      text.split("\nand\n"),
    );
  for (const text of await readTrusted()) expect(text).toContain(squid.authority.trim());
  const next = makeCertificate("next authority");
  writeFileSync(caFile, squid.authority + next);
  for (const text of await readTrusted()) expect(text).toContain(next.trim());
  expect(await run("run --rm -q web sh -c", 'cat "$REQUESTS_CA_BUNDLE"')).toContain(next.trim());

  // Plain HTTP passes Squid's default rules, and its error pages show no login.
  expect(await get("http://deb.example.test/InRelease")).toMatch(/^got tc_placeholder_/);
  expect(web.seen.at(-1)?.headers).not.toHaveProperty("proxy-authorization");
  expect(await get("http://11.0.0.1:8080/by-address")).toMatch(/^got /);
  expect(squid.readLog()).toContain("node GET http://deb.example.test/InRelease 200");
  const toHost = "HTTP/1.1\\r\\nHost: deb.example.test";
  expect(await send("deb.example.test 80", `TRACE / ${toHost}\\r\\nMax-Forwards: 0`)).toMatch(
    /^HTTP\/1.1 200.*TRACE /s,
  );
  expect(await send("11.0.0.1 81", "GET / HTTP/1.1\\r\\nHost: 11.0.0.1:81")).toMatch(/403.*squid/s);

  // Network rules hold for names that only the proxy resolves.
  expect(await get("http://other.example.test:8080/")).toContain("403");
  expect(await sh("busybox nslookup wiki.internal || echo unknown")).not.toContain("198.19");
  expect(await send("198.19.255.254 80", "GET / HTTP/1.1\\r\\nHost: localhost")).toContain("deny");
  await run("sandbox network box --deny-out 11.0.0.1");
  expect(await get("http://deb.example.test/")).toContain("403");
  await run("sandbox network box --open --allow-out deb.example.test");
  web.seen.length = 0;
  expect(await get("http://deb.example.test/allowed")).toMatch(/^got /);
  for (const url of ["http://other.example.test/", "https://other.example.test/"]) await get(url);
  expect(await get(`https://${HOST}/`)).toContain("bad address");
  const other = "GET /other HTTP/1.1\\r\\nHost: other.example.test";
  expect(await send("198.19.255.254 80", other)).toContain("do not allow the site other.example");
  expect(web.seen.map(({ url }) => url)).toEqual(["/allowed"]);
  await run("sandbox network box --open");

  // A change of the rules ends a connection that only its name had allowed.
  const response = new Promise<NodeJS.WritableStream>((resolve) =>
    web.handlers.set("/endless", (_request, stream) => resolve(stream.writeHead(200))),
  );
  const download = get("http://other.example.test/endless");
  (await response).write("begun");
  await run("sandbox network box --no-allow-internet-access --allow-out deb.example.test");
  expect(await download).toMatch(/begun|wget: /);
  await run("sandbox network box --open");

  // HTTP rules hold, also for a guest that uses the proxy itself.
  const own = () => send(PROXY.replace(":", " "), `GET http://${HOST}/own HTTP/1.1\\r\\nHost: x`);
  expect(await own()).toContain("407 Proxy Authentication Required");
  await run(`sandbox egress box --http`, `deny ${HOST}/billing`);
  expect(await own()).toMatch(/403.*cannot use its proxy itself/s);
  expect(await get(`http://${HOST}/billing`)).toContain("403");
  expect(await get(`http://${HOST}/models`)).toMatch(/^got /);
  expect(squid.readLog()).not.toContain("/billing");

  // The proxy's password is in no output and no log.
  await run("sandbox requests box --json");
  expect(await run("node list --json")).toContain("node_id");
  await sh("busybox env");
  expect(printed + daemon.output).not.toMatch(PASSWORD_FORMS);
});
