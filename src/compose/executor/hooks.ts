import { type Readable, Writable } from 'node:stream'
import type { EngineClient } from '../../common/api/engine-client.js'
import { demux } from '../../common/api/engine-client.js'
import { Exit } from '../../common/exit.js'
import type { Service } from '../index.js'

/** How much of a failed command's output is kept for its error, in characters. */
const TAIL_LENGTH = 1000

/** Where the output of hooks is shown. Both are ended after the last hook. */
export interface HookOutput {
  readonly out: Writable
  readonly err: Writable
}

/**
 * Runs commands inside a container, one after another: after its start (post_start) or before its stop (pre_stop).
 *
 * @throws Exit if a command fails, with the last line that it wrote
 */
export async function runHooks(
  api: EngineClient,
  hooks: Service['post_start'],
  id: string,
  to?: HookOutput,
): Promise<void> {
  try {
    for (const hook of hooks ?? []) await runHook(api, hook, id, to)
  } finally {
    to?.out.end()
    to?.err.end()
  }
}

type Hook = NonNullable<Service['post_start']>[number]

async function runHook(api: EngineClient, hook: Hook, id: string, to: HookOutput | undefined): Promise<void> {
  const exec = await api.post<{ Id: string }>(`/containers/${id}/exec`, {
    body: {
      Cmd: hook.command,
      User: hook.user ?? '',
      Privileged: hook.privileged ?? false,
      WorkingDir: hook.working_dir ?? '',
      Env: Object.entries(hook.environment ?? {}).map(([k, v]) => (v === null ? k : `${k}=${v}`)),
      AttachStdout: true,
      AttachStderr: true,
    },
  })
  const stream = await api.stream('POST', `/exec/${exec.Id}/start`, { body: { Detach: false, Tty: false } })
  const lastLine = await showOutput(stream, to)
  const { ExitCode } = await api.get<{ ExitCode: number }>(`/exec/${exec.Id}/json`)
  if (ExitCode !== 0)
    throw new Exit(
      1,
      `the hook ${JSON.stringify(hook.command)} exited with status ${ExitCode}${lastLine === '' ? '' : `: ${lastLine}`}`,
    )
}

/** Copies a hook's multiplexed output. Returns its last line. */
export async function showOutput(stream: Readable, to: HookOutput | undefined): Promise<string> {
  let tail = ''
  const tee = (shown: Writable | undefined): Writable =>
    new Writable({
      write: (data: Buffer, _, done) => {
        tail = (tail + data.toString()).slice(-TAIL_LENGTH)
        if (shown) shown.write(data, done)
        else done()
      },
    })
  await demux(stream, tee(to?.out), tee(to?.err))
  return tail.trimEnd().split('\n').at(-1)!
}
