/** Packs and unpacks folders of this machine. */
import { spawn } from "node:child_process";
import { Readable, type Writable } from "node:stream";
import { AppError } from "../domain/core.ts";

interface TarStreams {
  readonly input: Writable;
  readonly output: Readable;
}

/**
 * Uses this machine's tar, which also refuses names that lead out of the target.
 * @throws AppError internal when it cannot be run or fails
 */
export async function runTar(
  args: string[],
  use: (streams: TarStreams) => Promise<unknown>,
): Promise<void> {
  // The tar of macOS would add its file attributes, as pax headers and as `._` files.
  const format = process.platform === "darwin" && args[0] === "-c" ? ["--format=gnutar"] : [];
  const env = { ...process.env, COPYFILE_DISABLE: "1" };
  const child = spawn("tar", [...format, ...args], { env, stdio: ["pipe", "pipe", "inherit"] });
  const done = new Promise<void>((resolve, reject) => {
    child.once("error", (cause) =>
      reject(new AppError("internal", "the program tar cannot be run", { cause })),
    );
    child.once("close", (code) => {
      if (code === 0) resolve();
      else reject(new AppError("internal", `tar exited with code ${code}`));
    });
  });
  done.catch(() => undefined);
  await use({ input: child.stdin, output: child.stdout });
  await done;
}
