/** Gives forwarded ports of a running sandbox the host ports that its user has chosen. */
import { AppError, type DriverSandbox } from "../../../domain/index.ts";
import type { Control } from "../supervision/running.ts";
import { writeVmRecord } from "../folders/vm-folder.ts";

/** @throws AppError host_port_in_use */
export async function bindHostPorts(
  { vm, record }: Control,
  hostPorts: ReadonlyMap<number, number>,
): Promise<DriverSandbox> {
  const ports = { ...record.sandbox.ports };
  for (const [guest, port] of hostPorts) {
    const before = ports[guest];
    if (before === undefined) continue;
    const after = { host: before.host, port };
    await vm.removePorts({ [guest]: before });
    await vm.addPorts({ [guest]: after }).catch(() => {
      const why = port < 1_024 ? "is in use, or needs privileges that VMs lack" : "is in use";
      throw new AppError("host_port_in_use", `port ${port} of the host ${why}`);
    });
    ports[guest] = after;
  }
  const sandbox = { ...record.sandbox, ports };
  await writeVmRecord(vm.dir, { ...record, sandbox }, "file-and-folder");
  return sandbox;
}
