/** What `doctor` says about the node's proxy and its authorities, and what the settings show. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { describeConfig, loadConfig } from "../../src/daemon/host/config.ts";
import { findProxy, readProxies } from "../../src/system/outgoing/proxies.ts";
import { checkAuthorities } from "../../src/daemon/start/outgoing-check.ts";
import { checkProxies } from "../../src/daemon/start/proxy-check.ts";
import { diagnose, errorText, type Services } from "../../src/domain/index.ts";
import { startCompanyProxy } from "../support/company-proxy.ts";
import { createUpstreamProxy, listenLocally, openSecretServer } from "../support/secret-server.ts";
import { recordedLog, withFolder } from "../support/storage.ts";

const web = await openSecretServer();
const load = (flags: Record<string, string>) =>
  loadConfig({ flags, environment: {}, hostname: "host" });

async function check(flags: Record<string, string>, url?: string, environment = {}) {
  const deps = { config: load(flags).config, log: recordedLog() };
  const findings = await checkProxies(deps, environment, url);
  expect(JSON.stringify(findings)).not.toContain("hunter2");
  return findings.map(({ result, detail, fix = "" }) => `${result}: ${detail}; ${fix}`).join("\n");
}

test("a proxy that is down, demands a login, refuses it, or refuses the node is told apart", async () => {
  const proxy = await startCompanyProxy();
  expect(await check({})).toBe("");
  expect(await check({ proxy: proxy.url })).toMatch(/^ok: the proxy \S+ takes requests/);
  expect(await check({ guest_proxy: `http://${proxy.host}` })).toMatch(
    /^fail: .* demands a login.* guest_proxy/,
  );
  expect(await check({}, undefined, { https_proxy: `http://me:hunter2@${proxy.host}` })).toMatch(
    /^fail: .* has refused the login.* HTTPS_PROXY/,
  );
  expect(await check({}, undefined, { http_proxy: "me:hunter2@host:1" })).toMatch(/^fail: HTTP_P/);
  proxy.status = 403;
  expect(await check({ proxy: proxy.url })).toMatch(/^warn: .* refuses this node.* --url/);
  expect(new Set(proxy.requests)).toEqual(
    new Set(["HEAD http://templatecenter.invalid/", "CONNECT templatecenter.invalid:443"]),
  );
  expect(await check({ proxy: proxy.url }, "https://a.test")).toMatch(
    /fail: .* refused a.test:443/,
  );
  proxy.close();
  expect(await check({ proxy: proxy.url })).toMatch(/^fail: .* cannot be reached/);
});

test("the configured servers are tried, and guests need the authority in ca_file itself", async () => {
  const { url: proxy, requests } = await startCompanyProxy(web.port);
  const flags = { proxy, registry_mirrors: "https://mirror.test,near.test", no_proxy: "near.test" };
  await withFolder(async (dir) => {
    const path = join(dir, "ca.pem");
    await writeFile(path, web.authority.certificate);
    expect(await check(flags, undefined, { SSL_CERT_FILE: path })).toMatch(
      /^fail: .* unknown authority.* ca_file\nok: https:..mirror.test responds through the proxy/,
    );
    expect(await check({ ...flags, ca_file: path })).not.toMatch(/fail|warn/);
    const socks = createUpstreamProxy(web.port);
    const url = `socks5://me:hunter2@127.0.0.1:${await listenLocally(socks.server)}`;
    expect(await check({ proxy: url, ca_file: path }, "https://a.test")).not.toMatch(/fail|warn/);
    expect(socks.tunnels).toContain("me:hunter2 a.test:443");
  });
  expect(requests.join()).not.toContain("near.test");
});

test("only the role admin may name a server", async () => {
  const context = { requestId: "", actor: "", caller: { actor: "", role: "write" } } as const;
  await expect(
    diagnose({} as Services, context, 0, { url: "https://a.test" }),
  ).rejects.toMatchObject({
    code: "forbidden",
  });
});

test("a certificate that is missing, invalid, expired or about to expire is reported", async () => {
  await withFolder(async (dir) => {
    const path = join(dir, "ca.pem");
    const checkAt = async (days: number) => {
      const config = { ca_file: path, registry_ca_file: "" };
      const [found] = await checkAuthorities(config, Date.now() + days * 86_400_000);
      return `${found?.result}: ${found?.detail}`;
    };
    expect(await checkAt(0)).toMatch(/^fail: .* does not exist/);
    await writeFile(path, "text");
    expect(await checkAt(0)).toMatch(/^fail: .* no PEM certificate/);
    await writeFile(path, web.authority.certificate);
    expect(await checkAt(0)).toMatch(/^ok: .* CN=templatecenter CA \w+ is valid until/);
    expect(await checkAt(30 * 365 - 10)).toMatch(/^warn: /);
    expect(await checkAt(30 * 365 + 10)).toMatch(/^fail: .* has expired at/);
  });
});

test("the key wins over the variables, and both lists of exceptions count", () => {
  const { config } = load({ proxy: "http://key:1", no_proxy: ".corp.test,10.0.0.0/8,a.test:8443" });
  const proxies = readProxies(config, { HTTPS_PROXY: "http://variable:1", NO_PROXY: "b.test ::2" });
  const direct = ["corp.test", "x.corp.test", "10.1.2.3", "a.test:8443", "x.b.test", "[::2]"];
  const proxied = ["mycorp.test", "11.1.2.3", "a.test", "b.test.example"];
  const find = (host: string) => findProxy(proxies, new URL(`https://${host}`))?.url;
  for (const host of [...direct, "localhost", "[::1]"]) expect(find(host), host).toBeUndefined();
  for (const host of proxied) expect(find(host), host).toBe("http://key:1");
  expect(() => load({ no_proxy: "http://a.test" })).toThrow("is no host such as");
});

test("neither the listed settings nor their errors show a password", () => {
  const url = "http://me:hunter2@proxy:3128";
  expect(describeConfig(load({ proxy: url, guest_proxy: url }))).not.toContain("hunter2");
  for (const text of [`proxy = "me:hunter2@a"`, `proxy = ["${url}"]`, `proxy = "${url}"\nb =`]) {
    const file = { path: "config.toml", text };
    expect(() => {
      try {
        loadConfig({ flags: {}, environment: {}, hostname: "host", file });
      } catch (error) {
        throw new Error(errorText(error));
      }
    }).toThrow(/^config.toml:\d(?![^]*hunter2)/);
  }
});
