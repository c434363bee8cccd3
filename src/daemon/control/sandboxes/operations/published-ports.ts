/** Ports that a start request forwards from chosen ports of the host. */
import {
  AppError,
  type Caller,
  type DriverSandbox,
  type RunSandboxRequest,
  type RuntimeDriver,
} from "../../../../domain/index.ts";

type Request = Pick<RunSandboxRequest, "ports">;

const chosenPorts = ({ ports = [] }: Request): Map<number, number> =>
  new Map(ports.flatMap(({ port, host_port }) => (host_port ? [[port, host_port]] : [])));

/**
 * A customer who takes the port of one of the host's services would get that service's clients.
 * @throws AppError forbidden
 */
export function assertMayChoosePorts(request: Request, caller: Caller | undefined): void {
  const isCustomer = caller?.project !== undefined || caller?.role === "use";
  if (!isCustomer || chosenPorts(request).size === 0) return;
  const hint = "leave out the host's port, and the node chooses a free one";
  const text = "choosing a port of the host needs the role write, without a project";
  throw new AppError("forbidden", text, { meta: { hint } });
}

/** @throws AppError host_port_in_use, driver_unsupported */
export async function bindChosenPorts(
  driver: Pick<RuntimeDriver, "name" | "bindPorts">,
  started: DriverSandbox,
  request: Request,
): Promise<DriverSandbox> {
  const chosen = chosenPorts(request);
  if (chosen.size === 0) return started;
  if (driver.bindPorts !== undefined) return driver.bindPorts(started.sandboxId, chosen);
  const text = `the driver ${driver.name} cannot forward from a chosen port of the host`;
  throw new AppError("driver_unsupported", text);
}
