import { pipeline } from 'node:stream/promises'
import { conflict, ShoalError, unavailable, unlessAborted } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { redactOutput } from '../../common/redact-output.js'
import type { ContainerService } from '../../engine/index.js'
import { TASK_LABEL } from '../task-label.js'
import { STDERR_CHARS_MAX } from './options.js'

/** A command for the container of one of these tasks. */
export interface TaskCommand {
  readonly taskIds: readonly string[]
  readonly command: readonly string[]
  /** Further variables, as NAME=VALUE. */
  readonly env?: readonly string[]
  readonly stdin?: AsyncIterable<Uint8Array>
}

const MESSAGE_CHARS_MAX = 400
const MESSAGE_LINES_MAX = 4
const STATUS_SIGPIPE = 141
const SIGPIPE_HINT = '; a program in a pipeline stopped reading: if that is intended, begin with "set +o pipefail;"'

/**
 * Runs a command in a task, as the task's user, and passes its standard output to `consume`. If that fails or the signal
 * aborts, the command is killed with its child processes.
 *
 * @throws conflict `noRunningTask`; unavailable `commandFailed` unless it ends with status 0
 */
export async function runInTask<T>(
  containers: ContainerService,
  { taskIds, command, env = [], stdin }: TaskCommand,
  consume: (stdout: AsyncIterable<Uint8Array>) => Promise<T>,
  signal: AbortSignal,
): Promise<T> {
  const container = containers
    .list()
    .find((c) => c.state.status === 'running' && taskIds.includes(c.config.Labels?.[TASK_LABEL] ?? ''))
  if (!container) throw conflict('noRunningTask', 'the command needs a running task: start the service')
  const secrets = await containers.secretValues(container.id)
  const execId = await containers.execCreate(container.id, {
    ...{ cmd: command, env, user: '', workingDir: '', tty: false, privileged: false, detachKeys: '' },
    ...{ attachStdin: stdin !== undefined, attachStdout: true, attachStderr: true },
  })
  const attachment = (await containers.execStart(execId, { tty: false, detachKeys: '' }).catch((e: unknown) => {
    throw unavailable('commandFailed', `cannot run the command in ${container.name}: ${ShoalError.from(e).message}`)
  }))!

  let stderr = ''
  let hasEnded = false
  async function* stdout(): AsyncIterable<Uint8Array> {
    for await (const { stream, data } of attachment.output)
      if (stream === 'stdout') yield data
      else stderr = (stderr + Buffer.from(data).toString()).slice(-STDERR_CHARS_MAX)
    hasEnded = true
  }
  const checkStatus = (): void => {
    const { exitCode } = containers.execInspect(execId)
    if (exitCode === 0) return
    const input = { env: [...(container.config.Env ?? []), ...env], secrets, commands: [command] }
    const last = printable(failureText(redactOutput(stderr, input)), MESSAGE_CHARS_MAX)
    const how = exitCode === null ? 'was interrupted' : `exited with status ${exitCode}`
    const hint = exitCode === STATUS_SIGPIPE ? SIGPIPE_HINT : ''
    throw unavailable('commandFailed', `the command in ${container.name} ${how}${last && `: ${last}`}${hint}`)
  }
  // A command that exits without reading all its input is judged by its status.
  if (stdin && attachment.stdin) pipeline(stdin, attachment.stdin).catch(() => {})

  try {
    const result = await unlessAborted(consume(stdout()), signal).catch((e: unknown) => {
      // A command that fails usually has no output, which `consume` may refuse. Its status is the better explanation.
      if (hasEnded) checkStatus()
      throw e
    })
    checkStatus()
    return result
  } finally {
    // The container may be gone.
    await containers.execKill(execId).catch(() => {})
    attachment.close()
  }
}

/** Returns the end of a command's standard error as one line: from the first error among its last lines, or else the last line. */
export function failureText(stderr: string): string {
  const lines = stderr
    .trim()
    .split(/\s*\n\s*/)
    .slice(-MESSAGE_LINES_MAX)
  return lines.slice(lines.findIndex((line) => /\b(error|fatal)\b/i.test(line))).join('; ')
}

/** For a command whose output is not needed. */
export async function discardOutput(stdout: AsyncIterable<Uint8Array>): Promise<void> {
  for await (const _ of stdout);
}
