/** Dockerfiles with the package managers that most of them use, all without a network. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { makeBaseImage } from "../support/base-images.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { inSandbox, writeFiles } from "../support/dockerfiles.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { guestAssets } from "../support/guest.ts";
import { scaled } from "../support/time-scale.ts";

let dir: string;
let daemon: TestDaemon;

beforeAll(async () => {
  await guestAssets();
  dir = mkdtempSync(join(tmpdir(), "tc-managers-"));
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true, force: true });
});

async function build(context: string, name: string, ...more: string[]): Promise<void> {
  const flags = ["--memory", "768", "--writable-layer-size", "256m", "--name", name, ...more];
  const done = await daemon.cli(["tpl", "build", join(dir, context), ...flags]);
  expect(done.code, done.stderr).toBe(0);
}

const PYTHON = "/usr/bin/python3";
const python = (script: string, ...args: string[]): string =>
  execFileSync(PYTHON, ["-c", script, ...args])
    .toString()
    .trim();

it("installs a Python wheel with pip", { timeout: scaled(900_000) }, async () => {
  const library = python("import sysconfig; print(sysconfig.get_path('stdlib'))");
  const modules = readdirSync(join(library, "lib-dynload")).map((name) =>
    join(library, "lib-dynload", name),
  );
  const base = await makeBaseImage(dir, "python", {
    programs: [PYTHON, ...modules],
    paths: [library, "/usr/share/python-wheels"],
    prepare(tree) {
      for (const name of ["test", "idlelib", "ensurepip", "__pycache__"]) {
        rmSync(join(tree, library, name), { recursive: true, force: true });
      }
    },
  });
  const wheel = "greet-1.0-py3-none-any.whl";
  writeFiles(join(dir, "py"), {
    "requirements.txt": `./${wheel}\n`,
    "main.py": "import greet\nprint(greet.hello('pip'))\n",
    Dockerfile: `FROM ${base}
ENV PYTHONPATH=/site PYTHONDONTWRITEBYTECODE=1
WORKDIR /app
COPY requirements.txt *.whl ./
RUN --mount=type=cache,target=/root/.cache \\
    PYTHONPATH=$(ls /usr/share/python-wheels/pip-*.whl) python3 -m pip install \\
    --no-index --target /site -r requirements.txt
RUN <<EOF
#!/usr/bin/env python3
import greet
open("/made", "w").write(greet.hello("script"))
EOF
COPY main.py .
CMD ["python3"]
`,
  });
  const files = {
    "greet/__init__.py": "def hello(name): return 'hello ' + name\n",
    "greet-1.0.dist-info/METADATA": "Metadata-Version: 2.1\nName: greet\nVersion: 1.0\n",
    "greet-1.0.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    "greet-1.0.dist-info/RECORD": "",
  };
  const pack =
    "import json,sys,zipfile\n" +
    "with zipfile.ZipFile(sys.argv[1],'w') as z:\n" +
    "  [z.writestr(n,t) for n,t in json.loads(sys.argv[2]).items()]";
  python(pack, join(dir, "py", wheel), JSON.stringify(files));
  await build("py", "py");
  expect(await inSandbox(daemon, "py", "python3 main.py; cat /made")).toBe(
    "hello pip\nhello script",
  );
});

it("installs a Node.js package with npm", { timeout: scaled(900_000) }, async () => {
  const npm = execFileSync("npm", ["root", "-g"]).toString().trim();
  const base = await makeBaseImage(dir, "node", {
    programs: [process.execPath],
    paths: [join(npm, "npm")],
    prepare(tree) {
      const bin = join(tree, "usr/bin");
      symlinkSync(join(npm, "npm/bin/npm-cli.js"), join(bin, "npm"));
      if (dirname(process.execPath) !== "/usr/bin")
        symlinkSync(process.execPath, join(bin, "node"));
    },
  });
  writeFiles(join(dir, "pkg"), {
    "package/package.json": '{"name":"greet","version":"1.0.0"}',
    "package/index.js": 'module.exports = (name) => "hello " + name;',
  });
  const files = {
    "package.json": '{"name":"app","dependencies":{"greet":"file:./greet.tgz"}}',
    "index.js": 'console.log(require("greet")("npm"));',
    ".dockerignore": "node_modules\n",
    "node_modules/greet/index.js": "throw new Error('from the host');",
    Dockerfile: `FROM ${base}
WORKDIR /app
COPY package.json greet.tgz ./
RUN npm install --offline --no-audit --no-fund
COPY . .
`,
  };
  writeFiles(join(dir, "js"), files);
  execFileSync("tar", ["-czf", join(dir, "js/greet.tgz"), "-C", join(dir, "pkg"), "package"]);
  await build("js", "js", "--idle");
  expect(await inSandbox(daemon, "js", "node index.js")).toBe("hello npm\n");
});

it("installs a Debian package with apt", async () => {
  const programs = ["apt-get", "dpkg", "dpkg-deb", "dpkg-split", "tar"].map((name) =>
    join("/usr/bin", name),
  );
  const methods = ["copy", "file", "store"].map((name) => join("/usr/lib/apt/methods", name));
  const base = await makeBaseImage(dir, "debian", {
    programs: [...programs, ...methods, "/sbin/ldconfig", "/sbin/start-stop-daemon"],
    paths: ["/usr/share/dpkg"],
    prepare(tree) {
      const folders = ["lib/dpkg/info", "lib/dpkg/updates", "lib/apt/lists/partial"];
      for (const name of [...folders, "cache/apt/archives/partial", "log/apt"]) {
        mkdirSync(join(tree, "var", name), { recursive: true });
      }
      mkdirSync(join(tree, "etc/apt/apt.conf.d"), { recursive: true });
      mkdirSync(join(tree, "etc/dpkg"), { recursive: true });
      writeFileSync(join(tree, "var/lib/dpkg/status"), "");
      writeFileSync(join(tree, "etc/apt/apt.conf.d/user"), 'APT::Sandbox::User "root";\n');
    },
  });
  writeFiles(join(dir, "greet"), {
    "DEBIAN/control":
      "Package: greet\nVersion: 1.0\nArchitecture: all\nMaintainer: a <a@b>\nDescription: x\n",
    "usr/share/greet": "hello apt\n",
  });
  writeFiles(join(dir, "deb"), {
    Dockerfile: `FROM ${base}
ARG DEBIAN_FRONTEND=noninteractive
ADD packages.tar.gz /packages
RUN --mount=type=cache,target=/var/cache/apt,sharing=locked apt-get install -y /packages/greet.deb \\
 && rm -rf /var/lib/apt/lists/*
CMD ["cat", "/usr/share/greet"]
`,
  });
  execFileSync("dpkg-deb", ["--build", join(dir, "greet"), join(dir, "greet.deb")]);
  execFileSync("tar", ["-czf", join(dir, "deb/packages.tar.gz"), "-C", dir, "greet.deb"]);
  await build("deb", "deb", "--idle");
  const said = await inSandbox(daemon, "deb", "cat /usr/share/greet; ls /packages /var/cache/apt");
  expect(said).toBe("hello apt\n/packages:\ngreet.deb\n\n/var/cache/apt:\narchives\n");
});
