/**
 * The kernel modules that a guest loads on demand: what container engines, FUSE and systemd need.
 * They lie compressed in the initial root, with a script that the kernel runs when it misses one.
 * The kernel runs that script outside of the image's root, so images need neither modules nor kmod.
 */
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import { FILE_TYPE, type CpioEntry } from "./cpio.ts";

export interface KernelModule {
  readonly name: string;
  /** Not compressed. */
  readonly content: Buffer;
}

/** Path of the script in the initial root. */
export const MODULE_LOADER = "modprobe";

const prefixed = (prefix: string, names: string): string[] =>
  names.split(" ").map((name) => prefix + name);

/** Every guest holds these in its memory, so the list has only what common programs use. */
const OPTIONAL_MODULES: readonly string[] = [
  ...["overlay", "fuse", "loop", "binfmt_misc", "autofs4", "virtio_balloon"],
  ...["tun", "veth", "dummy", "bridge", "br_netfilter", "xfrm_user"],
  ...prefixed("nf_", "tables conntrack conntrack_netlink nat log_syslog"),
  ...prefixed("nft_", "chain_nat compat counter ct limit log masq nat redir numgen objref"),
  ...prefixed("nft_", "fib_inet fib_ipv4 fib_ipv6 reject_inet reject_ipv4 reject_ipv6"),
  ...prefixed("iptable_", "filter nat mangle raw"),
  ...prefixed("ip6table_", "filter nat mangle raw"),
  ...["ipt_REJECT", "ip6t_REJECT"],
  ...prefixed("xt_", "addrtype comment connmark conntrack iprange limit mark multiport nat owner"),
  ...prefixed("xt_", "state statistic tcpudp CHECKSUM CT LOG MASQUERADE REDIRECT TCPMSS"),
];

/** The kernel passes options before the name, which is a module's or one of its aliases. */
const LOADER = `#!/bin/busybox sh
for name; do :; done
case $name in
@CASES@
*) exit 1 ;;
esac
PATH=/bin
for module in $modules; do
  state=
  [ ! -e /sys/module/$module/initstate ] || read state < /sys/module/$module/initstate
  [ "$state" != live ] || continue
  # Another request may be loading the same module. Then insmod fails when that has finished.
  gunzip < /modules/$module.ko.gz > /modules/$$ && insmod /modules/$$
done
rm -f /modules/$$
[ -e /sys/module/$module ]
`;

/** Changes when guests would get other modules, or another script. */
export const MODULES_RECIPE = LOADER + OPTIONAL_MODULES.join();

/** Reads the `key=value` texts of the section `.modinfo`. None if this is no 64-bit ELF file. */
function readModuleInfo(elf: Buffer): string[] {
  if (elf.length < 64 || elf.readUInt32BE(0) !== 0x7f454c46 || elf[4] !== 2) return [];
  const header = (index: number) => Number(elf.readBigUInt64LE(40)) + index * elf.readUInt16LE(58);
  const section = (index: number): Buffer => {
    const from = Number(elf.readBigUInt64LE(header(index) + 24));
    return elf.subarray(from, from + Number(elf.readBigUInt64LE(header(index) + 32)));
  };
  const names = section(elf.readUInt16LE(62));
  for (let index = 0; index < elf.readUInt16LE(60); index++) {
    const at = elf.readUInt32LE(header(index));
    if (names.toString("latin1", at, names.indexOf(0, at)) !== ".modinfo") continue;
    return section(index).toString("latin1").split("\0");
  }
  return [];
}

function readValues({ name, content }: KernelModule, key: string): string[] {
  try {
    const found = readModuleInfo(content).filter((text) => text.startsWith(`${key}=`));
    return found.map((text) => text.slice(key.length + 1));
  } catch (cause) {
    throw new Error(`kernel module ${name} is damaged`, { cause });
  }
}

const listDependencies = (module: KernelModule): string[] =>
  readValues(module, "depends")
    .flatMap((list) => list.split(","))
    .filter((name) => name !== "")
    .map((name) => name.replaceAll("-", "_"));

type ReadModule = (name: string) => Promise<Buffer | undefined>;

/**
 * Reads modules with their dependencies, each after those that it needs.
 * @param read returns undefined for a module that the kernel has built in, or lacks
 */
export async function collectInLoadOrder(
  names: readonly string[],
  read: ReadModule,
): Promise<KernelModule[]> {
  const modules: KernelModule[] = [];
  const seen = new Set<string>();
  const add = async (name: string): Promise<void> => {
    if (seen.has(name)) return;
    seen.add(name);
    const content = await read(name);
    if (content === undefined) return;
    for (const dependency of listDependencies({ name, content })) await add(dependency);
    modules.push({ name, content });
  };
  for (const name of names) await add(name);
  return modules;
}

/** Reads the optional modules with their dependencies, sorted by name. */
export async function collectOptionalModules(read: ReadModule): Promise<KernelModule[]> {
  const modules = await collectInLoadOrder(OPTIONAL_MODULES, read);
  return modules.sort((a, b) => (a.name < b.name ? -1 : 1));
}

/** Aliases that mean the same as patterns of the shell. */
const PLAIN_ALIAS = /^[\w:.*?-]+$/;

function writeLoader(modules: readonly KernelModule[]): string {
  const byName = new Map(modules.map((module) => [module.name, module]));
  const addInLoadOrder = (name: string, order: Set<string>, seen = new Set<string>()): void => {
    const module = byName.get(name);
    if (module === undefined || seen.has(name)) return;
    seen.add(name);
    for (const dependency of listDependencies(module)) addInLoadOrder(dependency, order, seen);
    order.add(name);
  };
  // Several modules may have one alias, and then all of them are loaded.
  const orders = new Map<string, Set<string>>();
  for (const module of modules) {
    for (const alias of [module.name, ...readValues(module, "alias")]) {
      if (!PLAIN_ALIAS.test(alias)) continue;
      const pattern = alias.replace(/[-_]/g, "[-_]");
      const order = orders.get(pattern) ?? new Set();
      addInLoadOrder(module.name, order);
      orders.set(pattern, order);
    }
  }
  const cases = [...orders].map(([name, order]) => `${name}) modules="${[...order].join(" ")}" ;;`);
  return LOADER.replace("@CASES@", cases.join("\n"));
}

/** Returns the files of the initial root: the script, and the modules for its folder `modules`. */
export async function packOptionalModules(modules: readonly KernelModule[]): Promise<CpioEntry[]> {
  const files = modules.map(async ({ name, content }) => ({
    path: `modules/${name}.ko.gz`,
    mode: FILE_TYPE.file | 0o644,
    content: await promisify(gzip)(content),
  }));
  const loader = Buffer.from(writeLoader(modules));
  return [
    { path: MODULE_LOADER, mode: FILE_TYPE.file | 0o755, content: loader },
    ...(await Promise.all(files)),
  ];
}
