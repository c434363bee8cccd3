/** Keeps a guest's memory from being given to a node that cannot resume it now. */
import { AppError } from "../../base/errors.ts";
import type { RuntimeDriver } from "./runtime-driver.ts";

/**
 * Waits for the driver's trial boot, because the sender may have an outdated fact of this node.
 * @throws AppError driver_unavailable
 */
export async function assertStartsGuests(
  driver: Pick<RuntimeDriver, "probe">,
  signal: AbortSignal,
): Promise<void> {
  const { available, detail } = await driver.probe({ signal });
  if (!available) throw new AppError("driver_unavailable", `cannot resume it now: ${detail}`);
}
