/** Builds the image on the newest supported Node, which comes from the npm registry. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { ImageFiles } from "./image-files.ts";
import { CLIENTS_NODE } from "../support/npm-clients.ts";

const exec = promisify(execFile);
let files: ImageFiles;

beforeAll(async () => void (files = await ImageFiles.make()));
afterAll(() => files.remove());

describe("image build", () => {
  it("produces the same bytes on Node 24 as on this Node", async () => {
    const { stdout } = await exec(CLIENTS_NODE, ["--version"]);
    expect(stdout).toMatch(/^v24\./);
    const here = await files.build("here.ext4");
    const there = await files.build("there.ext4", [], CLIENTS_NODE);
    expect(there.digest).toBe(here.digest);
    expect(await files.digestOf("there.ext4")).toBe(await files.digestOf("here.ext4"));
  });
});
