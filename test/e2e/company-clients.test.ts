/** Real package managers behind Squid: first with its default rules, then with inspection. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { makeCertificate } from "../support/certificates.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { assembleJavaImage } from "../support/java-image.ts";
import { VALUE } from "../support/secret-server.ts";
import { SQUID_PORTS } from "../support/squid.ts";
import { scaled } from "../support/time-scale.ts";
import {
  NAME_SERVERS,
  PASSWORD_FORMS,
  openCompanyNetwork,
  runAt,
  serveImage,
  toProxyUrl,
} from "./setup/company-network.ts";
import {
  NPM_INSTALL,
  PIP,
  assembleManagersImage,
  installWithApt,
  servePackages,
  toAptSource,
} from "./setup/company-packages.ts";

const IMAGE = "registry.example.test/managers";
const HOST = "www.example.test";
const { dir, namespace, web, squid, close } = await openCompanyNetwork(NAME_SERVERS.closed);
const env = {
  TEMPLATECENTER_PROXY: toProxyUrl(SQUID_PORTS.plain),
  TEMPLATECENTER_CA_FILE: join(dir, "ca.pem"),
  TEMPLATECENTER_OTLP_ENDPOINT: "https://traces.example.test",
};
let daemon: TestDaemon;

const run = (line: string, ...last: string[]) => runAt(daemon, line, ...last);
const sh = (name: string, script: string) => run(`exec ${name} sh -c`, script);
const hasSeen = (url: string) => web.seen.some((one) => one.url === url);

beforeAll(async () => {
  await assembleManagersImage(join(dir, "image"));
  serveImage(web, "managers", join(dir, "image"));
  await servePackages(web, dir);
  writeFileSync(env.TEMPLATECENTER_CA_FILE, web.authority.certificate);
  ({ daemon } = await startWebDaemon([], { namespace, env }));
}, scaled(900_000));
afterAll(async () => {
  await daemon.remove();
  await close();
});

async function restartBehind(port: number, authority: string): Promise<void> {
  await daemon.stop();
  env.TEMPLATECENTER_PROXY = toProxyUrl(port);
  writeFileSync(env.TEMPLATECENTER_CA_FILE, authority);
  await daemon.start();
  web.seen.length = 0;
}

describe("with Squid's default rules", () => {
  beforeAll(() => restartBehind(SQUID_PORTS.plain, web.authority.certificate));

  test("a pull, then apt, npm and a secret work in a guest", async () => {
    await run("secret create KEY --host api.example.test");
    expect(await run(`run -d --cpus 1 -m 512m --name one --secret KEY ${IMAGE}`)).toContain("sb-");
    expect(await sh("one", installWithApt("http"))).toContain("hello from apt");
    expect(await sh("one", NPM_INSTALL)).toContain("hello from npm");
    await sh("one", 'curl -H "Authorization: $KEY" https://api.example.test/models');
    expect(web.seen.find(({ url }) => url === "/models")?.headers.authorization).toBe(VALUE);
    await run("rm -f one");
    expect(squid.readLog()).toContain("node GET http://deb.example.test/debian/hello.deb 200");
    expect(squid.readLog()).not.toMatch(/ 40[37]$/m);
  });
});

describe("with inspection, and a changed certificate", () => {
  beforeAll(async () => {
    await restartBehind(SQUID_PORTS.inspecting, squid.authority);
    await run(`run -d --cpus 1 -m 512m --name two ${IMAGE}`);
  });
  afterAll(() => run("rm -f two"));

  test.each([
    ["apt", installWithApt("https"), "hello from apt"],
    ["npm", NPM_INSTALL, "hello from npm"],
    ["pip", `${PIP} index versions -i https://pypi.example.test/simple hello`, "1.2.3"],
    ["curl without the variables", `env -i curl -sS https://${HOST}`, "got undefined"],
    ["git", `git ls-remote https://${HOST}/repository`, "refs/heads/main"],
    [
      "requests",
      `python3 -c "import requests; print(requests.get('https://${HOST}').text)"`,
      "got undefined",
    ],
  ])("%s trusts the proxy in an image that has run before", async (_name, script, expected) => {
    expect(await sh("two", script)).toContain(expected);
  });

  test("an authority that a guest adds to its system counts despite the variables", async () => {
    expect(await sh("two", "readlink $SSL_CERT_FILE")).toBe("/etc/ssl/certs/ca-certificates.crt");
  });

  test("Java trusts the proxy, and a store on a volume stays as it is", async () => {
    const image = await assembleJavaImage(join(dir, "java"), web.authority.certificate);
    const options = "--cpus 1 -m 512m -u 0 -e API_KEY=none -v stores:/etc/ssl/certs/java";
    expect(await run(`run -d --name java ${options} ${image}`)).toContain("sb-");
    expect(await sh("java", `java -Xint -cp /app Fetch https://${HOST}/`)).toBe(
      "got none\ngot none",
    );
    const stores = "$JAVA_HOME/lib/security/cacerts /etc/ssl/certs/java/cacerts";
    await sh("java", `busybox cp ${stores}`);
    writeFileSync(env.TEMPLATECENTER_CA_FILE, squid.authority + makeCertificate("Successor"));
    const count = "busybox strings $path | busybox grep -c -m1 Successor";
    expect(await sh("java", `for path in ${stores}; do ${count}; done; true`)).toBe("1\n0");
    await run("rm -f java");
  });

  test("a build's step and a template's command use it, unless the template declines", async () => {
    mkdirSync(join(dir, "context"));
    const fetch = (path: string) => `busybox wget --no-check-certificate -O- http://${HOST}${path}`;
    writeFileSync(
      join(dir, "context/Dockerfile"),
      `FROM ${IMAGE}\nRUN node -e "https.get('https://${HOST}/step', (one) => one.resume())"\n`,
    );
    await run(`tpl build ${dir}/context --name built --cpu 1000 --memory 256 --on-demand`);
    expect(hasSeen("/step")).toBe(true);
    const { job_id } = await daemon.submit({
      source_image_ref: String((await daemon.get("/v1/templates/web"))["image_info"]).split("@")[0],
      display_name: "declining",
      writable_layer_size: "64Mi",
      with_cube_ca: false,
      exposed_ports: [8080],
      container_overrides: {
        command: ["sh", "-c", `${fetch("/boot")} && exec httpd -f -p 8080 -h /www`],
        resources: { cpu: "1000m", mem: "128Mi" },
        probe: { port: 8080, path: "/health" },
      },
    });
    expect(await daemon.ended(job_id)).toMatchObject({ status: "READY" });
    expect(hasSeen("/boot")).toBe(true);
    expect(await run("run -q --rm declining sh -c", 'echo "[$SSL_CERT_FILE]"')).toBe("[]");
  });

  test("webhooks, traces and `guest install` use it", async () => {
    await run("webhook create hook https://hooks.example.test/hook");
    await run("run -q --rm web echo");
    await waitFor("the webhook and a trace", () => hasSeen("/hook") && hasSeen("/v1/traces"));
    web.seen.length = 0;
    writeFileSync(join(dir, "sources.list"), toAptSource("https"));
    mkdirSync(join(dir, "empty"));
    const settings = Object.entries({
      "Etc::SourceList": "sources.list",
      "Etc::SourceParts": "empty",
      "Etc::Parts": "empty",
      "State::Lists": "empty",
      "State::status": "none",
      Cache: "empty",
    });
    const APT_CONFIG = join(dir, "apt.conf");
    writeFileSync(
      APT_CONFIG,
      settings.map(([key, to]) => `Dir::${key} "${dir}/${to}";\n`).join(""),
    );
    const install = [await buildExecutable(), "guest", "install", "--dir", join(dir, "guest")];
    const { all } = await execa("ip", ["netns", "exec", namespace, process.execPath, ...install], {
      env: { ...env, APT_CONFIG },
      all: true,
      reject: false,
    });
    // The repository has no kernel, so apt gets no further than its lists.
    expect(hasSeen("/debian/Packages"), all).toBe(true);
    expect(all + daemon.output).not.toMatch(PASSWORD_FORMS);
  });
});
