// Runs the `pre_start`, `post_start` and `pre_stop` hooks of a task.
import type { LifecycleHook } from '#proto'
import { isKind, STACK_LABEL, unavailable, unlessAborted } from '../../common/index.js'
import type { ContainerService, CreateContainerBody } from '../../engine/index.js'
import { lastLine } from '../last-line.js'

/** The arguments with which a task's container is created. */
export interface ContainerRequest {
  readonly body: CreateContainerBody
  readonly options: Parameters<ContainerService['create']>[1]
}

/** The container of a task whose hooks run. */
export interface HookTarget {
  readonly containers: ContainerService
  readonly containerId: string
  readonly signal: AbortSignal
}

const INIT_CONTAINER_PREFIX = 'shoal-pre-start-'

/** Whether a container runs a `pre_start` hook. It has its task's addresses, and needs no attachment of its own. */
export const isInitContainer = ({ name }: { readonly name: string }): boolean => name.startsWith(INIT_CONTAINER_PREFIX)

/** The name follows from the task's container, so that the next daemon finds an init container that was left. */
export const initContainerName = (containerId: string): string => INIT_CONTAINER_PREFIX + containerId.slice(0, 12)

/**
 * Runs `pre_start` hooks one after another, each in an init container. The task's container has not started yet, so they
 * can use its addresses.
 *
 * @throws unavailable `hookFailed`
 */
export async function runInitContainers(
  { containers, containerId, signal, start }: HookTarget & { start(initContainerId: string): Promise<void> },
  hooks: readonly LifecycleHook[],
  { body, options }: ContainerRequest,
): Promise<void> {
  await removeInitContainer(containers, containerId)
  for (const [index, hook] of hooks.entries()) {
    const name = initContainerName(containerId)
    const { id } = await containers.create(initContainerBody(body, hook, containerId), { ...options, name })
    const streams = { stdin: false, stdout: true, stderr: true, logs: false, stream: true, detachKeys: '' }
    const attachment = await containers.attach(id, streams)
    try {
      const env = containers.get(id).config.Env ?? []
      const secrets = await containers.secretValues(id)
      const output = lastLine(attachment.output, { env, secrets, commands: [hook.command] })
      await start(id)
      const { exitCode } = await containers.wait(id, 'not-running', signal)
      if (exitCode !== 0) throw hookFailed(`pre_start[${index}]`, exitCode, await output)
    } finally {
      attachment.close()
      await removeInitContainer(containers, containerId)
    }
  }
}

/** Removes the init container of a task's container, if there is one. */
export async function removeInitContainer(containers: ContainerService, containerId: string): Promise<void> {
  const name = initContainerName(containerId)
  if (!containers.list().some((container) => container.name === name)) return
  await containers.remove(name, { force: true, volumes: true, link: false }).catch((error: unknown) => {
    if (!isKind(error, 'notFound')) throw error
  })
}

/** An init container inherits what it does with `compose up`, and also the task's limits, which quotas rely on. */
export function initContainerBody(
  task: CreateContainerBody,
  hook: LifecycleHook,
  containerId: string,
): CreateContainerBody {
  const { NetworkMode, Dns, DnsSearch, DnsOptions, ExtraHosts, Memory, MemorySwap, NanoCpus, PidsLimit } =
    task.HostConfig ?? {}
  const variables = new Map([...(task.Env ?? []), ...hook.env].map((entry) => [entry.split('=')[0], entry]))
  const stack = task.Labels?.[STACK_LABEL]
  return {
    Image: hook.image || task.Image,
    ...(hook.command.length > 0 && { Cmd: hook.command }),
    User: hook.user || (hook.image ? '' : task.User),
    WorkingDir: hook.workingDir || task.WorkingDir,
    Env: [...variables.values()],
    Labels: stack ? { [STACK_LABEL]: stack } : {},
    Healthcheck: { Test: ['NONE'] },
    HostConfig: {
      NetworkMode,
      Dns,
      DnsSearch,
      DnsOptions,
      ExtraHosts,
      Memory: Memory ?? 0,
      ...(MemorySwap ? { MemorySwap } : {}),
      NanoCpus: NanoCpus ?? 0,
      ...(PidsLimit ? { PidsLimit } : {}),
      Privileged: hook.privileged,
      VolumesFrom: [containerId],
      // Each container has its own snapshot of a mounted image.
      Mounts: task.HostConfig?.Mounts?.filter((mount) => mount.Type === 'image'),
    },
    NetworkingConfig: task.NetworkingConfig,
  }
}

/** Runs `post_start` or `pre_stop` hooks one after another, in the task's container. @throws unavailable `hookFailed` */
export async function execHooks(
  { containers, containerId, signal }: HookTarget,
  key: 'post_start' | 'pre_stop',
  hooks: readonly LifecycleHook[],
): Promise<void> {
  const secrets = await containers.secretValues(containerId)
  for (const [index, { command, env, user, workingDir, privileged }] of hooks.entries()) {
    const terminal = { tty: false, detachKeys: '' }
    const streams = { attachStdin: false, attachStdout: true, attachStderr: true }
    const config = { cmd: command, env, user, workingDir, privileged, ...terminal, ...streams }
    const execId = await containers.execCreate(containerId, config)
    const attachment = (await containers.execStart(execId, terminal).catch((error: Error) => {
      throw unavailable('hookFailed', `failed to run ${key}[${index}]: ${error.message}`)
    }))!
    try {
      const input = { env: [...(containers.get(containerId).config.Env ?? []), ...env], secrets, commands: [command] }
      const output = await unlessAborted(lastLine(attachment.output, input), signal)
      const { exitCode } = containers.execInspect(execId)
      if (exitCode !== 0) throw hookFailed(`${key}[${index}]`, exitCode, output)
    } finally {
      // The container may be gone.
      if (signal.aborted) await containers.execKill(execId).catch(() => {})
      attachment.close()
    }
  }
}

function hookFailed(name: string, exitCode: number | null, output: string): Error {
  const result = exitCode === null ? 'was interrupted' : `exited with status ${exitCode}`
  return unavailable('hookFailed', `${name} ${result}${output && `: ${output}`}`)
}
