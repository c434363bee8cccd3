/** The options with which a build or a commit says where its template is stored, and how long. */
import type { Command } from "commander";
import { withOnDemand } from "./create-options.ts";
import { wholeSeconds } from "./quantities.ts";

export interface StorageFlags {
  readonly onDemand?: boolean;
  readonly copies?: number;
  readonly expireAfter?: number;
}

export const withStorageFlags = (command: Command): Command =>
  withOnDemand(command)
    .option("--no-on-demand", "store the image on every node, even if on demand is the default")
    .option(
      "--expire-after <duration>",
      "delete the template after it has had no sandbox for this long, such as 12h or 7d",
      wholeSeconds,
    );

export const readStorageFlags = ({ onDemand, copies, expireAfter }: StorageFlags) => ({
  on_demand: onDemand,
  copies,
  expire_after_s: expireAfter,
});
