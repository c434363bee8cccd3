/** Finds a kernel for guests in the packages of each distribution, and on the host itself. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import {
  kernelPackages,
  openPackages,
  unpackPackages,
} from "../../../src/runtime/guest/distribution.ts";
import { GUEST_MODULES } from "../../../src/runtime/guest/guest-init.ts";
import { findKernel, listReleases, readKernel } from "../../../src/runtime/guest/guest-kernel.ts";

const work = mkdtempSync(join(tmpdir(), "tc-kernels-"));
const { APT_CONFIG } = process.env;
afterAll(() => rmSync(work, { recursive: true }));
afterEach(() => {
  if (APT_CONFIG === undefined) delete process.env["APT_CONFIG"];
  else process.env["APT_CONFIG"] = APT_CONFIG;
});

/** The start of an x86 kernel image, whose header refers to its release. */
function imageOf(release: string): Buffer {
  const image = Buffer.alloc(1_024);
  image.write("HdrS", 0x202, "latin1");
  image.writeUInt16LE(0x100, 0x20e);
  image.write(`${release} (build@host) #1 SMP\0`, 0x300, "latin1");
  return image;
}

type Files = Readonly<Record<string, Buffer | string>>;

function write(root: string, files: Files): void {
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), content);
  }
}

const COMPRESS = {
  "": (text: string) => Buffer.from(text),
  ".xz": (text: string) => execFileSync("xz", ["-c"], { input: text }),
  ".zst": (text: string) => execFileSync("zstd", ["-cq", "-"], { input: text }),
  ".gz": (text: string) => execFileSync("gzip", ["-c"], { input: text }),
};

/** Modules of a kernel that has two of them built in. */
function modulesOf(folder: string, suffix: keyof typeof COMPRESS): Files {
  const builtIn = ["kernel/drivers/virtio/virtio.ko", "kernel/drivers/virtio/virtio_ring.ko"];
  const loose = GUEST_MODULES.filter((name) => !["virtio", "virtio_ring"].includes(name));
  const files = loose.map(
    (name) =>
      [`${folder}/kernel/drivers/${name}.ko${suffix}`, COMPRESS[suffix](`module ${name}`)] as const,
  );
  const all = new Map<string, Buffer | string>(files);
  return Object.fromEntries(all.set(`${folder}/modules.builtin`, builtIn.join("\n")));
}

interface Made {
  readonly name: string;
  readonly depends?: string;
  readonly files?: Files;
}

/** Builds the packages, and makes them the only ones that apt knows. */
function publish(name: string, packages: readonly Made[]): void {
  const repository = join(work, name);
  const index = packages.map(({ name: own, depends = "", files = {} }) => {
    const control = `Package: ${own}\nVersion: 1\nArchitecture: amd64\nMaintainer: a\nDescription: a\n`;
    const all = depends === "" ? control : `${control}Depends: ${depends}\n`;
    const tree = join(repository, own);
    write(tree, { "DEBIAN/control": all, ...files });
    const file = `${own}.deb`;
    execFileSync("dpkg-deb", ["--build", "--root-owner-group", tree, join(repository, file)]);
    const bytes = readFileSync(join(repository, file));
    const sum = createHash("sha256").update(bytes).digest("hex");
    return `${all}Filename: ./${file}\nSize: ${bytes.length}\nSHA256: ${sum}\n`;
  });
  writeFileSync(join(repository, "Packages"), index.join("\n"));
  for (const dir of ["state/lists/partial", "cache/archives/partial", "parts"]) {
    mkdirSync(join(repository, dir), { recursive: true });
  }
  write(repository, {
    "sources.list": `deb [trusted=yes] file:${repository} ./\n`,
    "state/status": "",
    "apt.conf": [
      `Dir::State "${repository}/state";`,
      `Dir::State::status "${repository}/state/status";`,
      `Dir::Cache "${repository}/cache";`,
      `Dir::Etc::sourcelist "${repository}/sources.list";`,
      `Dir::Etc::sourceparts "${repository}/parts";`,
      'APT::Architecture "amd64";',
      'APT::Sandbox::User "root";',
    ].join("\n"),
  });
  process.env["APT_CONFIG"] = join(repository, "apt.conf");
  execFileSync("apt-get", ["update"], { stdio: "pipe" });
}

const unneeded = "linux-base (>= 4.5), initramfs-tools | linux-initramfs-tool";

describe("the small kernel of", () => {
  test.each<[string, string, keyof typeof COMPRESS, (release: string) => Made[]]>([
    [
      "Debian 12",
      "6.1.0-59-cloud-amd64",
      "",
      (release) => [
        { name: "linux-image-cloud-amd64", depends: `linux-image-${release} (= 1)` },
        {
          name: `linux-image-${release}`,
          depends: `kmod, ${unneeded}`,
          files: {
            [`boot/vmlinuz-${release}`]: imageOf(release),
            ...modulesOf(`lib/modules/${release}`, ""),
          },
        },
      ],
    ],
    [
      "Debian with image and modules in separate packages",
      "7.3.4+deb13-cloud-amd64",
      ".xz",
      (release) => [
        { name: "linux-image-cloud-amd64", depends: `linux-image-${release} (= 1)` },
        {
          name: `linux-image-${release}`,
          depends: `linux-base-${release} (= 1), linux-binary-${release} (= 1), linux-modules-${release} (= 1)`,
        },
        {
          name: `linux-binary-${release}`,
          files: { [`boot/vmlinuz-${release}`]: imageOf(release) },
        },
        { name: `linux-modules-${release}`, files: modulesOf(`usr/lib/modules/${release}`, ".xz") },
      ],
    ],
    [
      "Ubuntu",
      "6.8.0-31-generic",
      ".zst",
      (release) => [
        { name: "linux-image-virtual", depends: `linux-image-${release}, ${unneeded}` },
        {
          name: `linux-image-${release}`,
          depends: `kmod, ${unneeded}, linux-modules-${release}`,
          files: { [`boot/vmlinuz-${release}`]: imageOf(release) },
        },
        { name: `linux-modules-${release}`, files: modulesOf(`lib/modules/${release}`, ".zst") },
      ],
    ],
  ])("%s is found by apt, with its modules decompressed", async (name, release, _, made) => {
    publish(name.replaceAll(" ", "-"), made(release));
    const packages = {
      scratch: mkdtempSync(join(work, "scratch-")),
      signal: undefined,
      architecture: "amd64",
      aptOptions: [],
    };
    const names = await kernelPackages(packages);
    expect(names).toContain(`linux-image-${release}`);
    const root = await unpackPackages(names, packages);
    const kernel = await readKernel(await findKernel(root), "/bin/busybox");
    expect(kernel.release).toBe(release);
    expect(kernel.modules.map((one) => one.name)).toEqual(GUEST_MODULES.slice(2));
    expect(kernel.modules.map((one) => one.content.toString())).toContain("module virtio_blk");
  });

  test("another distribution is unknown to apt", async () => {
    publish("other", [{ name: "linux-image-extra" }]);
    expect(
      await kernelPackages({
        scratch: work,
        signal: undefined,
        architecture: "amd64",
        aptOptions: [],
      }),
    ).toEqual([]);
  });
});

test.each(["empty", "stale"])(
  "%s package lists are left alone, and private lists are used",
  async (state) => {
    const kernelOf = (release: string): Made[] => [
      { name: "linux-image-cloud-amd64", depends: `linux-image-${release}` },
      { name: `linux-image-${release}`, files: { release } },
    ];
    const [lists, kept] = [join(work, state, "state/lists"), join(work, state, "kept")];
    publish(state, kernelOf("6.1.0-1"));
    if (state === "stale") execFileSync("cp", ["-rL", lists, kept]);
    else mkdirSync(kept);
    rmSync(join(work, state, "linux-image-6.1.0-1.deb"));
    publish(state, kernelOf("6.1.0-2"));
    rmSync(lists, { recursive: true });
    renameSync(kept, lists);
    const before = readdirSync(lists);
    const withPackages = openPackages(mkdtempSync(join(work, "scratch-")), "amd64", undefined);
    let attempts = 0;
    const root = await withPackages(async (packages) => {
      attempts++;
      return unpackPackages(await kernelPackages(packages), packages);
    });
    expect(readFileSync(join(root, "release"), "utf8")).toBe("6.1.0-2");
    expect(attempts).toBe(process.arch === "x64" ? 2 : 1);
    expect(readdirSync(lists)).toEqual(before);
  },
);

describe("a kernel for arm64", () => {
  const plain = Buffer.alloc(1_000);
  plain.writeUInt8(2, 24);
  plain.write("ARMd", 56);
  plain.write("Linux version 7.0.0-14-generic (buildd)", 512);

  function inZboot(packed: Buffer, method: string): Buffer {
    const header = Buffer.alloc(64);
    header.write("MZ\0\0zimg");
    header.writeUInt32LE(header.length, 8);
    header.writeUInt32LE(packed.length, 12);
    header.write(method, 24);
    return Buffer.concat([header, packed]);
  }

  /** An EFI program whose second section is the kernel, with padding. */
  function inStubble(kernel: Buffer): Buffer {
    const header = Buffer.alloc(512);
    header.write("MZ");
    header.writeUInt32LE(64, 60);
    header.write("PE", 64);
    header.writeUInt16LE(2, 70);
    header.writeUInt16LE(240, 84);
    header.write(".text", 328);
    header.write(".linux", 368);
    header.writeUInt32LE(kernel.length, 376);
    header.writeUInt32LE(kernel.length + 24, 384);
    header.writeUInt32LE(header.length, 388);
    return Buffer.concat([header, kernel, Buffer.alloc(24)]);
  }

  function read(image: Buffer) {
    const root = mkdtempSync(join(work, "arm64-"));
    write(root, { image, ...modulesOf("modules", "") });
    return readKernel(
      { image: join(root, "image"), modules: join(root, "modules") },
      "busybox",
      "arm64",
    );
  }

  test.each([
    ["gzip", () => gzipSync(plain)],
    ["zboot", () => inZboot(gzipSync(plain), "gzip")],
    ["stubble", () => inStubble(plain)],
    ["stubble in gzip", () => gzipSync(inStubble(plain))],
    [
      "zboot in stubble",
      () => inStubble(inZboot(execFileSync("zstd", ["-cq"], { input: plain }), "zstd")),
    ],
  ])("is unpacked from %s", async (_, wrap) => {
    expect(await read(wrap())).toMatchObject({ release: "7.0.0-14-generic", image: plain });
  });

  test("is refused if its file is cut off", async () => {
    await expect(read(inStubble(plain).subarray(0, 1_200))).rejects.toThrow("cannot be unpacked");
    await expect(read(inStubble(plain).subarray(0, 380))).rejects.toThrow("is not a Linux kernel");
  });
});

describe("a host's own kernel", () => {
  const release = "6.12.9-200.fc41.x86_64";
  const host = join(work, "host");
  beforeAll(() =>
    write(host, {
      [`lib/modules/${release}/vmlinuz`]: imageOf(release),
      ...modulesOf(`lib/modules/${release}`, ".gz"),
    }),
  );

  test("is found beside its modules", async () => {
    const files = await findKernel(host, release);
    expect(statSync(files.image).size).toBe(1_024);
    expect((await readKernel(files, "/bin/busybox")).release).toBe(release);
    await expect(findKernel(host, "6.0.0")).rejects.toThrow("no kernel 6.0.0 with modules in");
  });

  test("is not taken from /boot if there is a copy, and newer releases come first", async () => {
    write(host, { [`boot/vmlinuz-${release}`]: "", "usr/lib/modules/6.12.10/modules.builtin": "" });
    expect((await findKernel(host, release)).image).toBe(
      join(host, "lib/modules", release, "vmlinuz"),
    );
    expect(await listReleases(host)).toEqual(["6.12.10", release]);
  });

  test("is refused with the modules of another, and if it is not a kernel", async () => {
    const files = await findKernel(host, release);
    write(join(work, "images"), { other: imageOf("5.4.0"), text: "#!/bin/sh\n" });
    const read = (image: string) =>
      readKernel({ ...files, image: join(work, "images", image) }, "busybox");
    await expect(read("other")).rejects.toThrow(`is kernel 5.4.0, but the modules are those of`);
    await expect(read("text")).rejects.toThrow("is not a Linux kernel for amd64");
  });
});
