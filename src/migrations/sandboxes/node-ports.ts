/** What the conversions that wait for the use of a container need from their node. */
import type {
  CallContext,
  CreateVolumeRequest,
  SandboxInfo,
  SandboxRequest,
  StopSandboxRequest,
  VolumeInfo,
  VolumeNeed,
} from "../../domain/index.ts";
import type { DescribedSandbox } from "./sandbox-forms.ts";

export interface NodeSandboxes {
  findRow(id: string): { readonly info: SandboxInfo; readonly spec?: SandboxRequest } | undefined;
  /** @throws AppError sandbox_not_found */
  read(id: string): DescribedSandbox;
  list(ids: readonly string[]): readonly SandboxInfo[];
  /** @param change runs under the sandbox's lock */
  update(
    id: string,
    change: (current: DescribedSandbox) => { readonly fields: Partial<SandboxInfo> },
  ): Promise<void>;
  measureDisk(info: SandboxInfo): Promise<number>;
  stop(id: string, request: StopSandboxRequest): Promise<void>;
}

export interface NodeStarts {
  /** Boots a guest without its command. The result ends that guest. */
  lease(id: string, options: { readonly boots: boolean }): Promise<() => Promise<void>>;
  resume(id: string, request: Record<string, never>): Promise<unknown>;
}

/** A key is a volume's name with its project. */
export interface ClusterVolumes {
  find(key: string): Promise<VolumeInfo | undefined>;
  listNeeds(key: string): Promise<readonly Pick<VolumeNeed, "sandbox_id">[]>;
  measureFreeQuota(project: string | undefined): Promise<number>;
  /** @throws AppError forbidden if the volume does not exist, and the caller may create none */
  assertObtainable(name: string, context: CallContext): Promise<void>;
  create(request: CreateVolumeRequest, context: CallContext): Promise<unknown>;
  /** Removes a volume of this node if that actor has created it, even if a sandbox awaits it. */
  discard(key: string, actor: string): Promise<void>;
}
