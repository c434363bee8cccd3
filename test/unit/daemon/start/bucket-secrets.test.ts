import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, it } from "vitest";
import { readBucketCredentials } from "../../../../src/daemon/start/bucket-secrets.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-bucket-"));
afterAll(() => rmSync(dir, { recursive: true }));

const ENVIRONMENT = { AWS_ACCESS_KEY_ID: "other", AWS_SECRET_ACCESS_KEY: "other" };
const PROFILE = "aws_access_key_id = id\r\naws_secret_access_key = a/b+c=\r\n";

function read(text: string) {
  writeFileSync(join(dir, "login"), text);
  return readBucketCredentials(join(dir, "login"), ENVIRONMENT);
}

it.each([
  `[default]\r\n${PROFILE}`,
  `# AWS_ACCESS_KEY_ID=old\nexport AWS_ACCESS_KEY_ID="id"\nAWS_SECRET_ACCESS_KEY='a/b+c='`,
])("reads credentials from %j", async (text) => {
  expect(await read(text)).toEqual({ accessKeyId: "id", secretAccessKey: "a/b+c=" });
});

it.each([
  ["AWS_ACCESS_KEY_ID=id", "lacks AWS_ACCESS_KEY_ID or AWS_SECRET_ACCESS_KEY"],
  [`[a]\n${PROFILE}[b]\n${PROFILE}`, "keep one profile"],
  [`${PROFILE}aws_session_token = t`, "temporary credentials are not supported"],
])("refuses %j", async (text, message) => {
  await expect(read(text)).rejects.toThrow(message);
});

it("takes credentials from the environment without a file, and looks nowhere else", async () => {
  expect(await readBucketCredentials("", ENVIRONMENT)).toMatchObject({ accessKeyId: "other" });
  await expect(readBucketCredentials("", {})).rejects.toThrow("the environment lacks");
});
