/** Runs scripts with the unmodified E2B SDK. */
import { runSdk, type SdkOptions } from "./npm-clients.ts";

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
