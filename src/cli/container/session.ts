import { isMilliseconds, parseUserTime, timeExamples } from '../../common/user-time.js'
import type { Api } from '../api.js'
import { type Cli, type Command, collect, Exit, environment, forEach } from '../command.js'
import { envFile } from '../key-value-file.js'
import { demux, proxySignals, streamTerminal } from '../streams.js'
import { orServiceTask } from './service-task.js'

interface Inspect {
  Id: string
  Config: { Tty: boolean; OpenStdin: boolean }
  State: { ExitCode: number; Running: boolean; Paused: boolean; Restarting: boolean }
}

const at = (id: string): string => `/containers/${encodeURIComponent(id)}`

const inspect = (api: Api, id: string): Promise<Inspect> =>
  orServiceTask(api, id, (container) => api.get<Inspect>(`${at(container)}/json`))

/** Commands that use a container's streams: `start`, `attach`, `exec` and `logs`. */
export function registerSession(parent: Command, cli: Cli): void {
  registerStart(parent, cli)
  registerExec(parent, cli)
  registerLogs(parent, cli)
}

/**
 * Waits for a container's exit status. The call is made at once, so that the end is not missed; the returned function
 * reads its answer.
 */
export async function exitStatus(api: Api, id: string, condition: string): Promise<() => Promise<number>> {
  const stream = await api.stream('POST', `${at(id)}/wait`, { query: { condition } })
  return async () => {
    let text = ''
    for await (const b of stream) text += String(b)
    if (text === '') throw new Exit(125, 'the connection to the daemon closed before the container exited')
    const { StatusCode, Error: error } = JSON.parse(text) as { StatusCode: number; Error?: { Message: string } | null }
    if (error?.Message) throw new Exit(125, error.Message)
    return StatusCode
  }
}

interface AttachOptions {
  readonly stdin: boolean
  readonly detachKeys: string
  readonly sigProxy: boolean
  /** Whether detaching is reported. For `attach` it is, with status 1; `start` ends without a message. */
  readonly reportDetach: boolean
}

/**
 * Attaches, calls `begin`, and connects the terminal until the container ends or the detach keys are typed. The
 * container's exit status becomes this program's.
 */
async function join(api: Api, c: Inspect, f: AttachOptions, begin: () => Promise<unknown>): Promise<void> {
  const stdin = f.stdin && c.Config.OpenStdin
  const socket = await api.hijack(`${at(c.Id)}/attach`, {
    query: { stream: true, stdin, stdout: true, stderr: true, detachKeys: f.detachKeys },
    stdin,
  })
  const stopProxy =
    f.sigProxy && !c.Config.Tty
      ? proxySignals((signal) => api.post(`${at(c.Id)}/kill`, { query: { signal } }))
      : () => {}
  try {
    const ended = await exitStatus(api, c.Id, c.State.Running ? 'not-running' : 'next-exit')
    await begin()
    const how = await streamTerminal({ socket, tty: c.Config.Tty, stdin, detachKeys: f.detachKeys }, (w, h) =>
      api.post(`${at(c.Id)}/resize`, { query: { w, h } }),
    )
    if (how === 'detached') {
      if (f.reportDetach) throw new Exit(1, 'read escape sequence')
      return
    }
    process.exitCode = await ended()
  } finally {
    stopProxy()
    socket.destroy()
  }
}

function registerStart(parent: Command, cli: Cli): void {
  parent
    .command('start')
    .description('Start one or more stopped containers')
    .argument('<container...>')
    .option('-a, --attach', 'attach STDOUT/STDERR and forward signals')
    .option('-i, --interactive', "attach container's STDIN")
    .option('--detach-keys <keys>', 'override the key sequence for detaching a container', '')
    .action(async (ids: string[], f: { attach?: boolean; interactive?: boolean; detachKeys: string }) => {
      const api = await cli.api()
      const start = (id: string) => api.post(`${at(id)}/start`, { query: { detachKeys: f.detachKeys } })
      if (!f.attach && !f.interactive) {
        const failed: string[] = []
        const startOne = (id: string) =>
          start(id).catch((e: unknown) => {
            failed.push(id)
            throw e
          })
        return forEach(cli, ids, startOne).catch((e: Exit) => {
          throw new Exit(1, `${e.message}\nError: failed to start containers: ${failed.join(', ')}`)
        })
      }
      if (ids.length > 1) throw new Exit(1, 'you cannot start and attach multiple containers at once')
      const c = await api.get<Inspect>(`${at(ids[0]!)}/json`)
      await join(
        api,
        c,
        { stdin: f.interactive ?? false, detachKeys: f.detachKeys, sigProxy: true, reportDetach: false },
        () => start(c.Id),
      )
    })
  parent
    .command('attach')
    .description('Attach local standard input, output, and error streams to a running container')
    .argument('<container>')
    .option('--no-stdin', 'do not attach STDIN')
    .option('--detach-keys <keys>', 'override the key sequence for detaching a container', '')
    .option('--sig-proxy', 'proxy all received signals to the process', true)
    .action(async (id: string, f: { stdin: boolean; detachKeys: string; sigProxy: boolean }) => {
      const api = await cli.api()
      const c = await inspect(api, id)
      if (!c.State.Running) throw new Exit(1, 'You cannot attach to a stopped container, start it first')
      if (c.State.Paused) throw new Exit(1, 'You cannot attach to a paused container, unpause it first')
      if (c.State.Restarting) throw new Exit(1, 'You cannot attach to a restarting container, wait until it is running')
      await join(api, c, { ...f, reportDetach: true }, async () => {})
    })
}

interface ExecFlags {
  detach?: boolean
  detachKeys: string
  env?: string[]
  envFile?: string[]
  interactive?: boolean
  privileged?: boolean
  tty?: boolean
  user: string
  workdir: string
}

function registerExec(parent: Command, cli: Cli): void {
  parent
    .command('exec')
    .description('Execute a command in a running container')
    .option('-d, --detach', 'detached mode: run command in the background')
    .option('--detach-keys <keys>', 'override the key sequence for detaching a container', '')
    .option('-e, --env <list>', 'set environment variables', collect)
    .option('--env-file <list>', 'read in a file of environment variables', collect)
    .option('-i, --interactive', 'keep STDIN open even if not attached')
    .option('--privileged', 'give extended privileges to the command')
    .option('-t, --tty', 'allocate a pseudo-TTY')
    .option('-u, --user <user>', 'username or UID (format: "<name|uid>[:<group|gid>]")', '')
    .option('-w, --workdir <dir>', 'working directory inside the container', '')
    .argument('<container>')
    .argument('<command>')
    .argument('[args...]')
    .stopAtFirstArgument('CONTAINER COMMAND [ARG...]')
    .action(async (id: string, command: string, args: string[], f: ExecFlags) => {
      const stdin = (f.interactive ?? false) && !f.detach
      const tty = f.tty ?? false
      if (tty && stdin && process.stdin.isTTY !== true) throw new Exit(1, 'the input device is not a TTY')
      const api = await cli.api()
      api.setContainer(id)
      const body = {
        AttachStdin: stdin,
        AttachStdout: !f.detach,
        AttachStderr: !f.detach,
        DetachKeys: f.detachKeys,
        Tty: tty,
        Env: environment([...(f.envFile ?? []).flatMap(envFile), ...(f.env ?? [])]),
        Cmd: [command, ...args],
        Privileged: f.privileged ?? false,
        User: f.user,
        WorkingDir: f.workdir,
        ...(tty && process.stdout.isTTY ? { ConsoleSize: [process.stdout.rows, process.stdout.columns] } : {}),
      }
      const exec = await orServiceTask(api, id, (c) => api.post<{ Id: string }>(`${at(c)}/exec`, { body }))
      if (f.detach) {
        await api.post(`/exec/${exec.Id}/start`, { body: { Detach: true, Tty: tty } })
        return
      }
      const socket = await api.hijack(`/exec/${exec.Id}/start`, { body: { Detach: false, Tty: tty }, stdin })
      const how = await streamTerminal({ socket, tty, stdin, detachKeys: f.detachKeys }, (w, h) =>
        api.post(`/exec/${exec.Id}/resize`, { query: { w, h } }),
      )
      socket.destroy()
      if (how === 'detached') throw new Exit(1, 'read escape sequence')
      const { ExitCode } = await api.get<{ ExitCode: number | null }>(`/exec/${exec.Id}/json`)
      process.exitCode = ExitCode ?? 125
    })
}

interface LogFlags {
  details?: boolean
  follow?: boolean
  since?: string
  until?: string
  tail: string
  timestamps?: boolean
}

function registerLogs(parent: Command, cli: Cli): void {
  parent
    .command('logs')
    .description('Fetch the logs of a container')
    .argument('<container>')
    .option('--details', 'show extra details provided to logs')
    .option('-f, --follow', 'follow log output')
    .option('--since <time>', 'show logs since timestamp (e.g. "2013-01-02T13:23:37Z") or relative (e.g. "42m")')
    .option('--until <time>', 'show logs before a timestamp or relative')
    .option('-n, --tail <lines>', 'number of lines to show from the end of the logs', 'all')
    .option('-t, --timestamps', 'show timestamps')
    .action(async (id: string, f: LogFlags) => {
      const api = await cli.api()
      api.setContainer(id)
      const c = await inspect(api, id)
      const stream = await api.stream('GET', `${at(c.Id)}/logs`, {
        query: {
          stdout: true,
          stderr: true,
          details: f.details ?? false,
          follow: f.follow ?? false,
          since: timestamp(f.since),
          until: timestamp(f.until),
          tail: f.tail,
          timestamps: f.timestamps ?? false,
        },
      })
      if (!c.Config.Tty) return demux(stream, process.stdout, process.stderr)
      for await (const chunk of stream) process.stdout.write(chunk as Buffer)
    })
}

/**
 * A time for the API. Seconds since 1970 are passed on; dates and durations are converted here, by this machine's
 * clock.
 */
export function timestamp(text: string | undefined, now: number = Date.now()): string | undefined {
  if (!text) return undefined
  const bad = (why: string, advice = ''): Exit =>
    new Exit(1, `invalid value for "since"/"until": ${why}: "${text}"${advice}`)
  const time = parseUserTime(text, now)
  if (!time) throw bad('failed to parse value as time or duration', `; use ${timeExamples(now)}`)
  if (isMilliseconds(text)) throw bad('give seconds since 1970, not milliseconds')
  if (time.seconds === Math.floor(Number(text))) return text
  // The API has no negative seconds, and 0 means that there is no limit.
  if (time.seconds < 0) return '0.000000001'
  return `${time.seconds}.${String(time.nanos).padStart(9, '0')}`
}
