/** Builds the image on the oldest supported Node.js, which comes from the npm registry. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { OLDEST_NODE, downloadNode } from "../../scripts/lib/node-releases.mjs";
import { ImageFiles } from "./image-files.ts";
import { npmEnvironment } from "../support/npm.ts";

const exec = promisify(execFile);
let files: ImageFiles;

beforeAll(async () => void (files = await ImageFiles.make()));
afterAll(() => files.remove());

describe("image build", () => {
  it("produces the same bytes on the oldest supported Node.js as on this one", async () => {
    const node = downloadNode(files.dir, OLDEST_NODE, npmEnvironment());
    const { stdout } = await exec(node, ["--version"]);
    expect(stdout).toBe(`v${OLDEST_NODE}\n`);
    const here = await files.build("here.ext4");
    const there = await files.build("there.ext4", [], node);
    expect(there.digest).toBe(here.digest);
    expect(await files.digestOf("there.ext4")).toBe(await files.digestOf("here.ext4"));
  });
});
