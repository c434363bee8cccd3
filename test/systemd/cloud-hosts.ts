/**
 * Hosts on which the distribution's cloud-init runs user data. They reach only each other and a
 * web server with their downloads, over a bridge in a network namespace of its own.
 */
import { execFile, spawn, type ChildProcess } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { cp, mkdir, mkdtemp, readFile, readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { promisify } from "node:util";
import { downloadKernelPackages, unpackCloudInit } from "../../scripts/lib/cloud-init.mjs";
import { CONTAINER_NODE } from "../../scripts/lib/tools.mjs";
import { Container, stagePackage } from "./container.ts";

const run = promisify(execFile);
const ip = (...args: string[]) => run("ip", args);
const modules = join(import.meta.dirname, "../../node_modules");

const SERVER = "10.78.0.254";
export const MIRROR = `http://${SERVER}:8000`;
/** Has the addresses of the first three hosts. */
export const GROUP_NAME = "nodes.test";
export const addressOf = (number: number): string => `10.78.0.${number}`;

/** No other data source is probed, and nothing is done to the disks or the network of the host. */
const CLOUD_CONFIG = `datasource_list: [ NoCloud ]
datasource: {NoCloud: {fs_label: null}}
network: {config: disabled}
growpart: {mode: "off"}
resize_rootfs: false
ssh_genkeytypes: [ed25519]
apt: {preserve_sources_list: true}
manage_etc_hosts: false
locale: "false"
`;

export const hashFile = async (path: string): Promise<string> =>
  createHash("sha256")
    .update(await readFile(path))
    .digest("hex");

async function readDependencies(dir: string): Promise<string[]> {
  const manifest = JSON.parse(await readFile(join(dir, "package.json"), "utf8")) as {
    dependencies?: object;
  };
  return Object.keys(manifest.dependencies ?? {});
}

/** Packs the package with its dependencies inside, because the hosts reach no npm registry. */
async function packWithDependencies(work: string, tarball: string): Promise<void> {
  const stage = await stagePackage(work);
  const names = new Set(await readDependencies(stage));
  const manifest = JSON.parse(await readFile(join(stage, "package.json"), "utf8")) as object;
  const bundling = { ...manifest, bundleDependencies: [...names] };
  await writeFile(join(stage, "package.json"), JSON.stringify(bundling));
  for (const name of names) {
    if (!existsSync(join(modules, name))) continue;
    await cp(join(modules, name), join(stage, "node_modules", name), { recursive: true });
    for (const more of await readDependencies(join(modules, name))) names.add(more);
  }
  await run("tar", ["-czf", tarball, "-C", work, basename(stage)]);
}

/** Makes an apt repository with the small kernel, which `guest install` downloads. */
async function writeRepository(dir: string): Promise<void> {
  const from = downloadKernelPackages();
  const entries: string[] = [];
  for (const name of (await readdir(from)).filter((one) => /^linux-/.test(one))) {
    const [path, file] = [join(from, name), `${entries.length}.deb`];
    await cp(path, join(dir, file));
    const { stdout: fields } = await run("dpkg-deb", ["--field", path]);
    const size = (await readFile(path)).length;
    entries.push(`${fields}Filename: ${file}\nSize: ${size}\nSHA256: ${await hashFile(path)}\n`);
  }
  await writeFile(join(dir, "Packages"), entries.join("\n"));
}

/** Finds cloud-init's own files and its Python modules, by their paths in a host. */
async function findCloudInit(): Promise<{ folders: Record<string, string>; services: string[] }> {
  const from = unpackCloudInit();
  const units = ["lib", "usr/lib"]
    .map((lib) => join(from, lib, "systemd/system"))
    .find((dir) => existsSync(join(dir, "cloud-final.service")));
  const own = (await readdir(units ?? "")).filter((name) => /^cloud-(?!.*hotplug).*\./.test(name));
  const paths = ["etc/cloud", "usr/bin/cloud-init", "usr/lib/python3/dist-packages"];
  const folders = Object.fromEntries([
    ...paths.map((path) => [path, join(from, path)] as const),
    ...own.map((name) => [`usr/lib/systemd/system/${name}`, join(units ?? "", name)] as const),
  ]);
  return { folders, services: own.filter((name) => name.endsWith(".service")) };
}

export class CloudHosts {
  /** The folder that `MIRROR` serves, with `node.tar` and `templatecenter.tgz`. */
  readonly served: string;
  readonly #namespace = `tc-${randomBytes(3).toString("hex")}-cloud`;
  readonly #hosts: Container[] = [];
  #server: ChildProcess | undefined;

  private constructor(work: string) {
    this.served = join(work, "served");
  }

  static async make(): Promise<CloudHosts> {
    return new CloudHosts(await mkdtemp(join(tmpdir(), "tc-cloud-")));
  }

  async start(): Promise<void> {
    const { served } = this;
    await mkdir(served);
    const node = ["-C", dirname(CONTAINER_NODE.dir), basename(CONTAINER_NODE.dir)];
    await Promise.all([
      run("tar", ["-cf", join(served, "node.tar"), "--mode=a+rX", ...node]),
      packWithDependencies(dirname(served), join(served, "templatecenter.tgz")),
      writeRepository(served),
    ]);
    await ip("netns", "add", this.#namespace);
    await ip("-n", this.#namespace, "link", "add", "br0", "up", "type", "bridge");
    await ip("-n", this.#namespace, "address", "add", `${SERVER}/24`, "dev", "br0");
    const server = ["busybox", "httpd", "-f", "-p", `${SERVER}:8000`, "-h", served];
    const inside = ["ip", "netns", "exec", this.#namespace, ...server];
    this.#server = spawn("setpriv", ["--pdeathsig", "TERM", "--", ...inside], { stdio: "ignore" });
  }

  /**
   * Boots `host-NUMBER`, and resolves when cloud-init has ended there, with or without success.
   * @param folders path in the host → folder to copy there
   */
  async boot(number: number, userData: string, folders = {}): Promise<Container> {
    const cloudInit = await findCloudInit();
    const [name, address] = [`host-${number}`, addressOf(number)];
    const group = [1, 2, 3].map((one) => `${addressOf(one)} ${GROUP_NAME}\n`).join("");
    const host = await Container.boot({
      isInstalled: false,
      folders: { ...cloudInit.folders, ...folders },
      files: {
        "etc/systemd/system/probe.target": "[Unit]\nRequires=basic.target\nAfter=basic.target\n",
        "etc/cloud/cloud.cfg.d/99_test.cfg": CLOUD_CONFIG,
        "var/lib/cloud/seed/nocloud/meta-data": `instance-id: ${name}\nlocal-hostname: ${name}\n`,
        "var/lib/cloud/seed/nocloud/user-data": userData,
        "etc/hosts": `127.0.0.1 localhost ${name}\n${group}`,
        "etc/host.conf": "multi on\n",
        "etc/apt/test.list": `deb [trusted=yes] ${MIRROR} ./\n`,
        "etc/apt/apt.conf.d/zz-test": `Dir::Etc::SourceList "test.list";\nDir::Etc::SourceParts "-";\nAcquire::http::Proxy "DIRECT";\n`,
        // conda-forge's Node.js exits if it may not look for OpenSSL's settings in a home folder.
        "etc/systemd/system/templatecenter.service.d/test.conf": `[Service]
ProtectHome=tmpfs
Environment=TEMPLATECENTER_SANDBOX_POOL_SIZE=0
Environment=TEMPLATECENTER_P2P_LISTEN=/ip4/${address}/tcp/7331
`,
      },
    });
    this.#hosts.push(host);
    const [bridge, link] = [["-n", this.#namespace, "link"], `host${number}`] as const;
    await ip(...bridge, "add", link, "type", "veth", "peer", "eth0", "netns", String(host.pid));
    await ip(...bridge, "set", link, "master", "br0", "up");
    await host.output("ip", "address", "add", `${address}/24`, "dev", "eth0");
    await host.output("ip", "link", "set", "eth0", "up");
    await host.run("systemctl", ["start", ...cloudInit.services], 600_000);
    return host;
  }

  async remove(): Promise<void> {
    await Promise.all(this.#hosts.map((host) => host.end()));
    this.#server?.kill();
    await ip("netns", "del", this.#namespace).catch(() => undefined);
    await rm(dirname(this.served), { recursive: true, force: true });
  }
}
