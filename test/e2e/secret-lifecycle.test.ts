/** A secret in copies, builds and backups, on two nodes, of which `b` has an upstream proxy. */
import { cpSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { makeBaseImage } from "../support/base-images.ts";
import { buildExecutable } from "../support/build.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { VALUE, createUpstreamProxy, openSecretServer } from "../support/secret-server.ts";
import { openSmallInternet } from "../support/small-internet.ts";

const HOST = "api.example.test";
const CURL = `curl -sS -H "Authorization: $KEY"`;
const dir = mkdtempSync(join(tmpdir(), "tc-secret-lifecycle-"));
const context = join(dir, "context");
const web = await openSecretServer();
const upstream = createUpstreamProxy(web.port);
const { namespace, close } = await openSmallInternet({ 443: web.server, 3128: upstream.server });
const env = { TEMPLATECENTER_REGISTRY_CA_FILE: join(dir, "ca.pem") };
let [a, b] = [] as unknown as [TestDaemon, TestDaemon];
let image: string;

const runAt = async (daemon: TestDaemon, line: string, ...last: string[]) =>
  (
    await execa(
      process.execPath,
      [await buildExecutable(), "--data-dir", daemon.dataDir, ...line.split(" "), ...last],
      { input: VALUE, all: true },
    )
  ).all;
const run = (line: string, ...last: string[]) => runAt(a, line, ...last);
const sh = (script: string, name = "one") => run(`exec ${name} sh -c`, script);

beforeAll(async () => {
  image = await makeBaseImage(dir, "curl", {
    programs: ["/usr/bin/curl"],
    config: { Cmd: ["sleep", "9999"] },
    prepare(tree) {
      for (const folder of ["run", "usr/local/share/ca-certificates"])
        mkdirSync(join(tree, folder), { recursive: true });
    },
  });
  mkdirSync(context);
  writeFileSync(env.TEMPLATECENTER_REGISTRY_CA_FILE, web.authority.certificate);
  ({ daemon: a } = await startWebDaemon([], { namespace, env }));
  await run(`secret create KEY --host ${HOST} --host private.example.test`);
  await run(`run -d --cpus 1 -m 256m --name one --secret KEY ${image}`);
  b = await startMember(a, "b", {
    namespace,
    env: { ...env, TEMPLATECENTER_GUEST_PROXY: "http://node:word@10.9.0.1:3128" },
  });
  web.handlers.set("/away", (_request, response) =>
    response.writeHead(302, { location: "https://other.example.test/" }).end(),
  );
  await waitFor("the key's copy", async () => readdirSync(b.dataDir).includes("secret-keys"));
});
afterAll(async () => {
  for (const daemon of [a, b]) await daemon.remove();
  close();
  rmSync(dir, { recursive: true });
});

test("another host has its own certificate and no value; the guest does not choose the address", async () => {
  expect(await sh(`${CURL} -kv --location-trusted https://${HOST}/away`)).toMatch(
    /issuer: O=operator.*issuer: O=servers/s,
  );
  expect(web.lastAuthorization()).toMatch(/^tc_placeholder_/);
  expect(
    await sh(`${CURL} --resolve private.example.test:443:11.0.0.1 https://private.example.test`),
  ).toContain("network rules");
  expect(
    await sh(
      `${CURL} --no-progress-meter -Z --parallel-max 20 --http1.1 -H Connection:close 'https://${HOST}/[1-200]' | grep -c 'got [*]'`,
    ),
  ).toBe("200");
});

test("the secret works in a fork, in a snapshot, after a boot, and through the proxy of the next node", async () => {
  upstream.tunnels.length = 0;
  const expectValue = async (name: string) =>
    expect(await sh(`${CURL} https://${HOST}`, name)).toContain("got ****");
  const fork = /sb-\w+/.exec(await run("sandbox fork one"))![0];
  await expectValue(fork);
  await run(`restart -t 0 ${fork}`);
  await expectValue(fork);
  await run(`sandbox run --name copy ${/snap-\w+/.exec(await run("snapshot create one"))![0]}`);
  await expectValue("copy");

  await run(`sandbox move ${fork} b`);
  await expectValue(fork);
  await run(
    `run --rm --cpus 1 -m 256m --node b ${image} curl -k https://other.example.test https://other.example.test:8443`,
  );
  await run("sandbox egress copy --proxy socks5://own:word@proxy.example.test:3128");
  await expectValue("copy");
  expect(upstream.tunnels).toEqual([
    `node:word ${HOST}:443`,
    "node:word other.example.test:443",
    "node:word 11.0.0.1:8443",
    `own:word ${HOST}:443`,
  ]);
  expect(await run("sandbox info copy --json")).not.toContain(":word");
});

test("only the steps of a build that name a secret can use it, and the template has nothing", async () => {
  web.seen.length = 0;
  writeFileSync(
    join(context, "Dockerfile"),
    `FROM ${image}
RUN --mount=type=secret,id=KEY,env=KEY ${CURL} https://${HOST}
RUN --mount=type=secret,id=KEY cp /run/secrets/KEY /kept; KEY=$(cat /kept); ${CURL} https://${HOST}
RUN KEY=$(cat /kept); ${CURL} -k https://${HOST}
`,
  );
  await run(`tpl build ${context} --name built --secret id=KEY --cpu 1000 --memory 256 --node a`);
  expect(web.seen.map(({ headers }) => headers.authorization)).toEqual([
    VALUE,
    VALUE,
    expect.stringMatching(/^tc_placeholder_/),
  ]);
  expect(
    await run("run -q --rm built sh -c", "env; ls -A /run /dev /usr/local/share/ca-certificates"),
  ).not.toMatch(/KEY|trust|secrets|templatecenter.crt/);
});

test("a secret's rules hold in a build, and after a restore, which needs the secret's key", async () => {
  await run("secret update KEY --http", `deny ${HOST}/billing`);
  web.seen.length = 0;
  writeFileSync(
    join(context, "Dockerfile"),
    `FROM ${image}
RUN --mount=type=secret,id=KEY,env=KEY ${CURL} https://${HOST}/billing; ${CURL} https://${HOST}/models
`,
  );
  await run(`tpl build ${context} --name limited --secret id=KEY --cpu 1000 --memory 256 --node a`);
  expect(web.seen.map(({ url }) => url)).toEqual(["/models"]);

  // A restored secret needs its key, and keeps its rules.
  await run(`backup ${dir}/backup --records-only`);
  const { daemon: c } = await startWebDaemon([], { namespace, env });
  try {
    expect(await runAt(c, `restore ${dir}/backup --merge`).catch(String)).toContain("secret-keys/");
    await expect(runAt(c, "sandbox run web --secret KEY")).rejects.toThrow(
      "no node that responds has secret-keys/",
    );
    cpSync(join(b.dataDir, "secret-keys"), join(c.dataDir, "secret-keys"), { recursive: true });
    expect(
      await runAt(
        c,
        "run -q --rm --secret KEY web sh -c",
        `wget -qO- --header "Authorization: $KEY" https://${HOST}`,
      ),
    ).toContain("got ****");
    expect(await runAt(c, "secret info KEY")).toContain(`http_rules: deny ${HOST}/billing`);
  } finally {
    await c.remove();
  }
});
