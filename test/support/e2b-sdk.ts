/** Runs scripts with the unmodified E2B SDK. */
import { installPackages, runWithPackages, type SdkOptions } from "./npm-clients.ts";

const SDK = { name: "e2b-sdk", packages: { e2b: "2.62.1", "@e2b/code-interpreter": "2.9.1" } };

let installed: Promise<string> | undefined;

/** @returns its folder */
export const installSdk = (): Promise<string> => (installed ??= installPackages(SDK));

/** Runs a module that may import the SDK, as `import { Sandbox } from "e2b"`. */
export async function runSdk(script: string, options?: SdkOptions) {
  await installSdk();
  return runWithPackages(SDK, script, options);
}

/**
 * Runs the body of an async function with everything the SDK exports in `sdk`, and returns its
 * result. @throws Error with the script's own error
 */
export async function evaluateSdk(body: string, options: SdkOptions = {}): Promise<unknown> {
  const script = `
import * as sdk from "e2b";
const main = async () => { ${body} };
process.stdout.write("\\n" + JSON.stringify({ result: (await main()) ?? null }));
process.exit(0);`;
  const { code, stdout, stderr } = await runSdk(script, options);
  if (code !== 0) throw new Error(`the script ended with ${code}: ${stderr}`);
  return (JSON.parse(stdout.slice(stdout.lastIndexOf("\n"))) as { result: unknown }).result;
}
