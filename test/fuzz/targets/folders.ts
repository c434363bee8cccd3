/** FUSE requests from a guest to the client that serves a folder, beside which lies a secret. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FolderServer } from "../../../src/client/folders/folder-server.ts";
import { REQUEST_BYTES } from "../../../src/client/folders/fuse-messages.ts";
import { createMessageSplitter } from "../../../src/system/frame-splitter.ts";
import {
  createFields,
  fuseRequest as request,
  readFields,
  setFields,
  writeFields,
} from "../../support/fuse-requests.ts";
import { codes, type Target } from "../target.ts";

const SECRET = "only for the client's user";
const NAMES = ["file", "sub", "up", "link"];
/** Ids follow from inodes, which differ between runs. In inputs, these numbers stand for them. */
const [ROOT, FILE, SUB, UP, LINK] = [1n, 2n, 3n, 4n, 5n];
const ID_FIELDS = [16, 40];

const SAMPLES = [
  [
    request("open", FILE, 2, 0),
    request("write", FILE, ...writeFields(0n, "text")),
    request("read", FILE, ...readFields(0n)),
    request("setattr", FILE, ...setFields(57)),
  ],
  [
    request("create", SUB, ...createFields("secret")),
    request("rename", SUB, ROOT, "secret", "..."),
    request("link", SUB, LINK, "hard"),
    request("readdirplus", SUB, ...readFields(0n)),
  ],
  [
    request("rmdir", ROOT, "sub"),
    request("symlink", ROOT, "sub", ".."),
    request("unlink", SUB, "secret"),
    request("mkdir", UP, 0o755, 0, "new"),
  ],
  [
    request("readlink", LINK),
    request("read", LINK, ...readFields(0n)),
    request("setattr", LINK, ...setFields(49)),
    request("statfs", ROOT),
    request("batchForget", 0n, 1n, FILE, 1n),
  ],
  [
    request("rename2", ROOT, ROOT, 2, 0, "sub", "up"),
    request("mknod", SUB, 0o10644, 0, 0n, "pipe"),
    request("tmpfile", UP, ...createFields("/")),
    request("access", FILE, 1, 0),
  ],
].map((requests) => Buffer.concat(requests));

async function serve(source: string, pieces: readonly Buffer[]): Promise<number | undefined> {
  const server = new FolderServer({
    source,
    inner: ["/sub/covered", "/up/secret"],
    checksPermissions: true,
  });
  try {
    const ids = new Map<bigint, bigint>();
    for (const name of NAMES)
      ids.set(
        FILE + BigInt(ids.size),
        (await server.respond(request("lookup", ROOT, name)))!.readBigUInt64LE(16),
      );
    const reader = createMessageSplitter(REQUEST_BYTES);
    let served = 0;
    for (const bytes of pieces.flatMap((piece) =>
      [...reader.read(piece)].map((one) => Buffer.from(one)),
    )) {
      for (const at of ID_FIELDS) {
        const id = at + 8 <= bytes.length ? ids.get(bytes.readBigUInt64LE(at)) : undefined;
        if (id !== undefined) bytes.writeBigUInt64LE(id, at);
      }
      const response = await server.respond(bytes);
      if (response === undefined) continue;
      assert.equal(response.readUInt32LE(0), response.length);
      assert.ok(response.length <= 65_536 && !response.includes(SECRET));
      if (response.readInt32LE(4) === 0) served++;
    }
    return served || undefined;
  } finally {
    server.close();
  }
}

export const folders: Target = () => ({
  server: {
    samples: SAMPLES,
    refuses: codes("invalid_request"),
    maxBytes: 8_192,
    async read({ pieces }) {
      const outside = realpathSync(mkdtempSync(join(tmpdir(), "tc-fuzz-folder-")));
      const [source, secret] = [join(outside, "served"), join(outside, "secret")];
      mkdirSync(join(source, "sub"), { recursive: true });
      writeFileSync(secret, SECRET);
      writeFileSync(join(source, "file"), "text");
      symlinkSync("..", join(source, "up"));
      symlinkSync(secret, join(source, "link"));
      const describe = () => [readdirSync(outside), statSync(outside).mode, statSync(secret)];
      const before = describe();
      try {
        const result = await serve(source, pieces);
        assert.deepEqual(describe(), before);
        return result;
      } finally {
        if (process.getuid?.() !== 0) execFileSync("chmod", ["-R", "u+rwx", source]);
        rmSync(outside, { recursive: true });
      }
    },
  },
});
