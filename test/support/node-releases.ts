/** Real releases of Node.js and npm, from npm's registry. */
import { join } from "node:path";
import { execa } from "execa";
import { npmEnvironment } from "./npm.ts";

/** @returns a PATH that begins with these releases, which are installed below `dir` */
export async function installNode(dir: string, node: string, npm?: string): Promise<string> {
  const prefix = join(dir, `node-${node}`);
  const packages = [`node-linux-${process.arch}@${node}`, ...(npm ? [`npm@${npm}`] : [])];
  const flags = ["--prefix", prefix, "--ignore-scripts", "--no-audit", "--no-engine-strict"];
  await execa("npm", ["install", ...flags, ...packages], { env: npmEnvironment() });
  return `${prefix}/node_modules/.bin:${process.env["PATH"]}`;
}
