/** Creates sandboxes through E2B's SDK, runs a command in each and kills it. */
import { evaluateSdk } from "../support/e2b-sdk.ts";

const [url = "", templateId = "", count = "1", atOnce = "1"] = process.argv.slice(2);

const done = await evaluateSdk(
  `let left = ${count};
  const repeat = async () => {
    while (left-- > 0) {
      const one = await sdk.Sandbox.create("${templateId}");
      await one.commands.run("true");
      await one.kill();
    }
  };
  await Promise.all(Array.from({ length: ${atOnce} }, repeat));
  return ${count};`,
  { env: { E2B_API_KEY: "e2b_00", E2B_API_URL: `${url}/e2b`, E2B_SANDBOX_URL: url } },
);
console.log(JSON.stringify(done));
