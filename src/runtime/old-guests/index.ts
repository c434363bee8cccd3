/**
 * All that the runtime knows about the guests of earlier releases. A saved guest keeps the agent and
 * the devices of its boot, and a running VM keeps its QEMU, its filter and its files, so no
 * migration can convert them. docs/internals/old-guests.md has an overview.
 */
export { AGENT_CANNOT_RESIZE, agentCan, assertAgentCan } from "./agent-features.ts";
export {
  assertSupportsConnections,
  lacksContainers,
  mayHoldPrograms,
  supportsConnections,
} from "./agent-versions.ts";
export { describeCpuByFlags } from "./cpu-model.ts";
export { needsUnusedDevices } from "./devices.ts";
export { FlatDiskVm, isFlatDiskVm } from "./flat-disk-vm.ts";
export {
  assertBootable,
  assertBootsBase,
  assertTakesSubnet,
  withIgnoredOptions,
} from "./installed-assets.ts";
export { findDeadlineInNote, killAt, toKillScript } from "./kills.ts";
export { initializeWithoutConnection, syncWithoutConnection } from "./legacy-agent.ts";
export {
  QEMU_MAKES_OWN_SOCKETS,
  UNNAMED_FILTER_VERSION,
  canHaveFilter,
  filterOpensListeners,
  listenOnAgentPort,
  recordsRunningVersions,
  unfilterableError,
} from "./running-vms.ts";
export {
  FLAT_BACKING_DISK,
  FLAT_SNAPSHOT_FORMATS,
  UNRECORDED_CPU,
  hasFlatDisk,
  listFlatSnapshotFiles,
  toFlatSnapshotDisk,
  toFlatVmDisk,
  upgradeAssetsRecord,
  upgradeSnapshotRecord,
  upgradeVmOrigin,
} from "./stored-forms.ts";
export { attachUnkept, isOldIdleProcess, listEarlyMountPoints } from "./workarounds.ts";
