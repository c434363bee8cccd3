/** Routes of `docker exec`. As with dockerd, the ids of these commands end with this process. */
import { randomBytes } from "node:crypto";
import { z } from "zod";
import { toErrorCode, toExitCode, LIMITS } from "../../../domain/index.ts";
import { parseDetachKeys } from "../../sandboxes/detach-keys.ts";
import {
  type Attachment,
  relayProcess,
  resizeTerminal,
  sendOutput,
} from "../containers/attachments.ts";
import type { Container } from "../containers/containers.ts";
import type { EventSubject } from "../containers/engine-events.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, describeStartError, toDockerError } from "../protocol/errors.ts";
import { RAW_STREAM } from "../protocol/exchange.ts";
import { toEnvironment, toTerminal } from "../options/sandbox-request.ts";
import { startProcess } from "../../sandboxes/processes/remote-process.ts";

const MAX_EXECS_KEPT = 10_000;
/** dockerd's exit code for any command of `exec` that cannot start. */
const CANNOT_START = 126;
const option = z.boolean().default(false);
const ConsoleSize = z.array(z.number()).optional();

const execSchema = z.object({
  Cmd: z.array(z.string()).min(1, "No exec command specified"),
  Env: z.array(z.string()).optional(),
  User: z.string().default(""),
  WorkingDir: z.string().default(""),
  DetachKeys: z.string().optional(),
  AttachStdin: option,
  AttachStdout: option,
  AttachStderr: option,
  Tty: option,
  ConsoleSize,
});
const startSchema = z.object({ Detach: option, Tty: option, ConsoleSize });

interface Exec {
  readonly id: string;
  readonly container: EventSubject & Pick<Container, "params">;
  readonly config: z.infer<typeof execSchema>;
  /** Present from its start on. Resolves when it has a `pid`, or has failed. */
  started?: Promise<void>;
  pid?: number;
  exitCode?: number;
}

/** As in dockerd's events, a space follows the program even without arguments. */
const describeCommand = ([program = "", ...args]: readonly string[]): string =>
  `${program} ${args.join(" ")}`;

async function runExec(
  { client, io, events }: Engine,
  exec: Exec,
  attachments: readonly Attachment[],
  size = exec.config.ConsoleSize,
): Promise<void> {
  const {
    config,
    container: { params },
  } = exec;
  const body = {
    command: config.Cmd,
    env: toEnvironment(config.Env),
    user: config.User || undefined,
    working_dir: config.WorkingDir || undefined,
    stdin: attachments.some(({ stdin }) => stdin),
    terminal: config.Tty ? toTerminal(size) : undefined,
  };
  const started = Promise.withResolvers<undefined>();
  exec.started = started.promise;
  events.publishContainer(`exec_start: ${describeCommand(config.Cmd)}`, exec.container, {
    execID: exec.id,
  });
  try {
    const process = await startProcess({ client, clock: io.clock }, params.id, body, {
      onOutput: (source, bytes) => sendOutput(attachments, source, bytes),
    });
    exec.pid = process.pid;
    started.resolve(undefined);
    exec.exitCode = (await relayProcess(process, attachments)) ?? toExitCode(undefined);
  } catch (error) {
    const { exitCode, text } = describeStartError(
      toErrorCode(error),
      toDockerError(error).message,
      config.Cmd[0],
    );
    exec.exitCode = exec.pid === undefined ? CANNOT_START : exitCode;
    for (const { call, isTerminal } of attachments)
      await call.output("stdout", Buffer.from(`OCI runtime exec failed: ${text}\r\n`), isTerminal);
  }
  events.publishContainer("exec_die", exec.container, {
    execID: exec.id,
    exitCode: String(exec.exitCode),
  });
  started.resolve(undefined);
}

const isRunning = ({ started, exitCode }: Exec): boolean =>
  started !== undefined && exitCode === undefined;

export function createExecRoutes(): EngineRoutes {
  const execs = new Map<string, Exec>();
  const get = (id: string): Exec => {
    const exec = execs.get(id);
    if (exec === undefined) throw new DockerError(404, `No such exec instance: ${id}`);
    return exec;
  };
  return {
    async "POST /containers/*/exec"({ containers, events }, call, text) {
      const config = await call.json(execSchema, LIMITS.commandBodyBytes);
      const { id, name, labels, params, config: own } = await containers.getRunning(text);
      const container = { id, name, labels, params, config: { Image: own.Image } };
      const Id = randomBytes(32).toString("hex");
      execs.set(Id, { id: Id, container, config });
      events.publishContainer(`exec_create: ${describeCommand(config.Cmd)}`, container, {
        execID: Id,
      });
      for (const [oldest, exec] of execs) {
        if (execs.size <= MAX_EXECS_KEPT) break;
        if (!isRunning(exec)) execs.delete(oldest);
      }
      call.send(201, { Id });
    },
    async "POST /exec/*/start"(engine, call, id) {
      const { Detach, Tty, ConsoleSize: size } = await call.json(startSchema);
      const exec = get(id);
      if (exec.started !== undefined) {
        const message = `exec command ${id} ${isRunning(exec) ? "is already running" : "has already run"}`;
        if (Detach) throw new DockerError(409, message);
        // Compose starts its commands twice, and relies on dockerd putting this error into the stream.
        call.begin(RAW_STREAM);
        return call.output("stdout", Buffer.from(`${message}\r\n`), Tty);
      }
      if (Detach) {
        void runExec(engine, exec, [], size);
        await get(id).started;
        if (exec.pid === undefined)
          throw new DockerError(400, `OCI runtime exec failed with exit code ${exec.exitCode}`);
        return call.send(200);
      }
      const {
        AttachStdin: stdin,
        AttachStdout: stdout,
        AttachStderr: stderr,
        DetachKeys,
      } = exec.config;
      const detachKeys = parseDetachKeys(DetachKeys);
      call.begin(RAW_STREAM);
      await runExec(
        engine,
        exec,
        [{ call, stdin, stdout, stderr, isTerminal: Tty, endsInput: true, detachKeys }],
        size,
      );
    },
    async "POST /exec/*/resize"({ client }, call, id) {
      const exec = get(id);
      await exec.started;
      if (exec.pid === undefined) throw new DockerError(409, "exec process is not started");
      await resizeTerminal(client, { ...exec.container.params, pid: exec.pid }, call);
    },
    "GET /exec/*/json"(_engine, _call, ID) {
      const exec = get(ID);
      const {
        Cmd: [entrypoint, ...args],
        Tty,
        User,
        AttachStdin,
        AttachStdout,
        AttachStderr,
      } = exec.config;
      return {
        ID,
        ContainerID: exec.container.id,
        Running: isRunning(exec),
        ExitCode: exec.exitCode ?? null,
        Pid: exec.pid ?? 0,
        OpenStdin: AttachStdin,
        OpenStdout: AttachStdout,
        OpenStderr: AttachStderr,
        ProcessConfig: { entrypoint, arguments: args, tty: Tty, user: User },
      };
    },
  };
}
