/** Keeps the tokens of `api_token_file` current. */
import { KeyedLock, type Log } from "../../domain/index.ts";
import type { Config } from "../host/config.ts";
import type { AuthToken } from "../http/kit/ports.ts";
import { readTokens } from "./secrets.ts";

export interface ApiTokens {
  readonly list: () => readonly AuthToken[];
  /**
   * Reads the file again, or that of another configuration from now on.
   * @throws AppError config_invalid; the previous tokens then stay
   */
  reload(next?: Config): Promise<void>;
  /** Reports whether the tokens have changed since the last call. */
  takeChange(): boolean;
}

const toText = (tokens: readonly AuthToken[]): string => tokens.map(({ sha256 }) => sha256).join();

/** @throws AppError config_invalid */
export async function openApiTokens(config: Config, log: Log): Promise<ApiTokens> {
  const lock = new KeyedLock();
  let tokens = await readTokens(config);
  let reported = toText(tokens);
  return {
    list: () => tokens,
    reload: (next) =>
      lock.run("", async () => {
        const before = toText(tokens);
        tokens = await readTokens(next ?? config);
        config = next ?? config;
        if (toText(tokens) !== before)
          log.info("api_token_file has changed", { count: tokens.length });
      }),
    takeChange() {
      const before = reported;
      reported = toText(tokens);
      return reported !== before;
    },
  };
}
