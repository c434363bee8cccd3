/** Adds the network rules that this node does not apply to a record's stored warning. */
import { networkWarning, type NetworkConfig, type RuntimeDriver } from "../../../domain/index.ts";

export interface WarningDeps {
  /** True if guests on this node never get a network, whatever their request says. */
  readonly isolateGuests: boolean;
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities">;
}

export const nodeWarning = (
  { driver, isolateGuests }: WarningDeps,
  stored = "",
  network?: NetworkConfig,
): string | undefined =>
  [stored, networkWarning(network, driver, isolateGuests)]
    .filter((part) => part !== "")
    .join("; ") || undefined;
