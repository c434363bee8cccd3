/** Options, settings and registry logins of `image build`, and `image verify` of a damaged file. */
import { open, readdir, readFile, stat, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, vi } from "vitest";
import { makeTar } from "../../scripts/lib/oci-layout.mjs";
import { makePair } from "../support/certificates.ts";
import { runCli } from "../support/daemon.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import {
  dir,
  files,
  image,
  main,
  manifest,
  plain,
  useBuiltImage,
  verify,
} from "./setup/built-image.ts";

useBuiltImage();

describe("image build", () => {
  it("produces the same bytes with the Go package's environment, and needs no mount", async () => {
    const environment = {
      CUBEMASTER_NATIVE_ROOTFS_EXPORT_ENABLED: "maybe",
      CUBEMASTER_NATIVE_ROOTFS_EXPORT_JOBS: "abc",
    };
    Object.assign(process.env, environment);
    try {
      expect((await files.build("native.ext4")).digest).toBe(plain.digest);
    } finally {
      for (const name of Object.keys(environment)) Reflect.deleteProperty(process.env, name);
    }
    expect(await readFile("/proc/self/mounts", "utf8")).not.toContain(dir);
    // A failed build leaves no incomplete file.
    const broken = ["image", "build", "oci-archive:/dev/null", "-o", join(dir, "broken.ext4")];
    expect((await runCli(main, broken)).code).not.toBe(0);
    await expect(stat(join(dir, "broken.ext4"))).rejects.toMatchObject({ code: "ENOENT" });
  });

  it("produces a larger file for extra free space", async () => {
    const large = await files.build("large.ext4", ["--free-space", "2Gi"]);
    expect(large.size_bytes - large.data_bytes).toBeGreaterThanOrEqual(2 * 1024 ** 3);
    expect(large.size_bytes).toBeGreaterThan(plain.size_bytes);
    expect(large.digest).not.toBe(plain.digest);
  });

  it("does not overwrite an existing file, unless it is told to", async () => {
    const out = join(dir, "plain.ext4");
    const ended = await runCli(main, ["image", "build", image, "-o", out, "--free-space", "64Mi"]);
    expect(ended).toEqual({
      code: 2,
      stdout: "",
      stderr: `error: ${out} exists already: name another file, or replace it with --force\n`,
    });
    expect(await files.digestOf("plain.ext4")).toBe(plain.digest);

    const other = join(dir, "other.ext4");
    await writeFile(other, "an older build");
    await symlink(other, join(dir, "link.ext4"));
    const failing = ["image", "build", "oci-archive:/dev/null", "-o", other, "--force"];
    expect((await runCli(main, failing)).code).not.toBe(0);
    expect(await readFile(other, "utf8")).toBe("an older build");
    expect((await files.build("link.ext4", ["--force"])).digest).toBe(plain.digest);
    expect(await files.digestOf("other.ext4")).toBe(plain.digest);
    expect((await readdir(dir)).filter((name) => name.startsWith("."))).toEqual([]);
  });
});

describe("image build from a registry", () => {
  const secret = "s3cret-Pa55";
  const auth = Buffer.from(`me:${secret}`).toString("base64");
  let registry: FakeRegistry;
  let from: string;
  let logins: string;

  beforeAll(async () => {
    registry = await startFakeRegistry(makePair("registry"));
    putImage(registry, [await makeTar([{ path: "a", type: "file", content: "a" }])]);
    registry.misbehave = (request, response) => {
      if (request.headers.authorization === `Basic ${auth}`) return false;
      return (response.writeHead(401, { "www-authenticate": 'Basic realm="r"' }).end(), true);
    };
    from = `${registry.host}/team/app`;
    logins = join(dir, "logins.json");
    await writeFile(logins, JSON.stringify({ auths: { [registry.host]: { auth } } }));
  });
  afterAll(() => registry.stop());

  it("uses the daemon's configuration, from its file or the environment, and flags first", async () => {
    const config = join(dir, "config.toml");
    const insecure = `insecure_registries = ["${registry.host}"]`;
    await writeFile(config, `${insecure}\nregistry_auth_file = "${logins}"\n`);
    const build = (name: string, ...more: string[]) =>
      runCli(main, ["image", "build", from, "-o", join(dir, name), ...more]);

    expect(await build("r1.ext4", "--config", config)).toMatchObject({ code: 0, stderr: "" });
    vi.stubEnv("TEMPLATECENTER_INSECURE_REGISTRIES", registry.host);
    vi.stubEnv("TEMPLATECENTER_REGISTRY_AUTH_FILE", logins);
    expect(await build("r2.ext4")).toMatchObject({ code: 0, stderr: "" });
    const password = join(dir, "password");
    await writeFile(password, "\uFEFFwrong\r\n");
    const login = ["--registry-username", "you", "--registry-password-file", password];
    const refused = await build("r3.ext4", ...login);
    expect(refused.code).toBe(8);
    expect(refused.stderr).toContain("refused the login of you given for this pull\nhint: log in");
    await writeFile(password, `\uFEFF${secret}\r\n`);
    vi.stubEnv("TEMPLATECENTER_REGISTRY_AUTH_FILE", "");
    login[1] = "me";
    expect(await build("r4.ext4", ...login)).toMatchObject({ code: 0, stderr: "" });
    vi.unstubAllEnvs();
  });

  it("is possible beside a configuration that is not valid", async () => {
    vi.stubEnv("TEMPLATECENTER_JOB_DEADLINE", "soon");
    vi.stubEnv("TEMPLATECENTER_INSECURE_REGISTRIES", registry.host);
    const args = ["image", "build", from, "-o", join(dir, "r5.ext4"), "--registry-auth-file"];
    const ended = await runCli(main, [...args, logins]);
    expect(ended.stderr).toMatch(/^warning: the daemon's configuration is not used: .*soon/);
    expect(ended.code).toBe(0);
    vi.unstubAllEnvs();
  });
});

describe("image verify", () => {
  it("fails on one flipped byte with the manifest, and prints another digest without it", async () => {
    const flip = async () => {
      const file = await open(join(dir, "plain.ext4"), "r+");
      const byte = Buffer.alloc(1);
      await file.read(byte, 0, 1, 1_024 + 58);
      byte.writeUInt8(byte.readUInt8() ^ 1);
      await file.write(byte, 0, 1, 1_024 + 58);
      await file.close();
    };
    await flip();
    try {
      const compared = await verify("--manifest", manifest());
      expect(compared.code).toBe(1);
      expect(compared.stderr).toContain("differs in chunks 0");
      const single = await verify("--json");
      expect(single.code).toBe(0);
      expect(JSON.parse(single.stdout)).not.toMatchObject({ digest: plain.digest });
    } finally {
      await flip();
    }
  });
});
