import { randomBytes } from 'node:crypto'
import { readFileText } from '../../common/file-text.js'
import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import { dependencyWaiter } from '../../compose/executor/dependencies.js'
import { findImage, inject } from '../../compose/executor/engine.js'
import {
  COMPOSE_VERSION,
  type Container,
  containerBody,
  containerName,
  imageOf,
  injectedFiles,
  LABEL,
  type Project,
  type Service,
  withApiSocket,
} from '../../compose/index.js'
import { type Command, collect, Exit } from '../command.js'
import { exitStatus } from '../container/session.js'
import { clientConfigText } from '../registry-auth.js'
import { proxySignals, streamTerminal } from '../streams.js'
import { workingDirectory } from '../working-directory.js'
import { bringUp, type CreateFlags, style } from './bring-up.js'
import type { Context } from './context.js'
import { Progress } from './progress.js'
import { terminalFlags } from './terminal.js'

export interface RunFlags {
  readonly build?: boolean
  readonly capAdd?: string[]
  readonly capDrop?: string[]
  readonly detach?: boolean
  readonly entrypoint?: string
  readonly env?: string[]
  readonly interactive: boolean
  readonly label?: string[]
  readonly name?: string
  readonly TTY: boolean
  readonly tty?: boolean
  readonly deps: boolean
  readonly publish?: string[]
  readonly pull: string
  readonly quietPull?: boolean
  readonly quiet?: boolean
  readonly removeOrphans?: boolean
  readonly rm?: boolean
  readonly servicePorts?: boolean
  readonly useAliases?: boolean
  readonly user?: string
  readonly volume?: string[]
  readonly workdir?: string
  readonly yes?: boolean
}

export function registerRun(parent: Command, context: Context): void {
  terminalFlags(parent.command('run').description('Run a one-off command on a service'))
    .argument('<service>')
    .argument('[command...]')
    .stopAtFirstArgument('SERVICE [COMMAND] [ARGS...]')
    .option('--build', 'build image before starting container')
    .option('--cap-add <list>', 'add Linux capabilities', collect)
    .option('--cap-drop <list>', 'drop Linux capabilities', collect)
    .option('-d, --detach', 'run container in background and print container ID')
    .option('--entrypoint <command>', 'override the entrypoint of the image')
    .option('-e, --env <list>', 'set environment variables', collect)
    .option('-i, --interactive', 'keep STDIN open even if not attached', true)
    .option('-l, --label <list>', 'add or override a label', collect)
    .option('--name <name>', 'assign a name to the container')
    .option('-T, --no-TTY', 'disable pseudo-TTY allocation (default: auto-detected)')
    .option('--no-deps', "don't start linked services")
    .option('-p, --publish <list>', "publish a container's port(s) to the host", collect)
    .option('--pull <policy>', 'pull image before running ("always"|"missing"|"never")', 'policy')
    .option('--quiet-pull', 'pull without printing progress information')
    .option('-q, --quiet', 'suppress progress output')
    .option('--remove-orphans', 'remove containers for services not defined in the Compose file')
    .option('--rm', 'automatically remove the container when it exits')
    .option('-P, --service-ports', "run command with all service's ports enabled and mapped to the host")
    .option('--use-aliases', "use the service's network aliases in the networks that the container connects to")
    .option('-u, --user <user>', 'run as specified username or uid')
    .option('-v, --volume <list>', 'bind mount a volume', collect)
    .option('-w, --workdir <dir>', 'working directory inside the container')
    .option('-y, --yes', "let a service that is not deployed use the deployed stack's data")
    .action((service: string, command: string[], f: RunFlags) => run(context, service, command, f))
}

const pairs = (all: readonly string[] = []): Record<string, string | null> =>
  Object.fromEntries(
    all.map((p) =>
      p.includes('=') ? [p.slice(0, p.indexOf('=')), p.slice(p.indexOf('=') + 1)] : [p, process.env[p] ?? null],
    ),
  )

/** The values of a list in the file with those of a flag. Values of the opposite flag are removed. */
const added = (
  own: readonly string[] = [],
  more: readonly string[] = [],
  contrary: readonly string[] = [],
): string[] => [...own.filter((c) => !contrary.includes(c)), ...more]

/** The service with the changes that the flags make. */
async function changed(s: Service, command: readonly string[], f: RunFlags, isTerminal: boolean): Promise<Service> {
  const { parseMount, parsePublished, shellWords } = await import('../../compose/short-forms.js')
  const { container_name, ports, restart, deploy, ...rest } = s
  const out: Service = {
    ...rest,
    ...(deploy ? { deploy: { ...deploy, restart_policy: undefined } as Service['deploy'] } : {}),
    tty: isTerminal,
    stdin_open: f.interactive && !f.detach,
    environment: { ...s.environment, ...pairs(f.env) },
    labels: { ...s.labels, ...(pairs(f.label) as Record<string, string>) },
    cap_add: added(s.cap_add, f.capAdd, f.capDrop),
    cap_drop: added(s.cap_drop, f.capDrop, f.capAdd),
    ports: [...(f.servicePorts ? (ports ?? []) : []), ...(f.publish ?? []).flatMap(parsePublished)],
    volumes: [...(s.volumes ?? []), ...(f.volume ?? []).map((v) => parseMount(v, workingDirectory()))],
    ...(command.length > 0 ? { command } : {}),
    ...(f.user ? { user: f.user } : {}),
    ...(f.workdir ? { working_dir: f.workdir } : {}),
  }
  if (f.entrypoint === undefined) return out
  const entrypoint = shellWords(f.entrypoint)
  if (!entrypoint) throw new Exit(1, `--entrypoint ${JSON.stringify(f.entrypoint)}: a quote is not closed`)
  return { ...out, entrypoint, command: command.length > 0 ? command : [] }
}

async function run(context: Context, service: string, command: readonly string[], f: RunFlags): Promise<void> {
  const api = await context.api()
  const hasTerminal = process.stdin.isTTY === true && process.stdout.isTTY === true
  const isTerminal = f.TTY && f.tty !== false && !f.detach && hasTerminal
  const progress = new Progress(context.cli, style(context, f.quiet))
  const stack = await context.stack()
  if (stack)
    return (await import('./stack-run.js')).runInStack(stack, { service, command, flags: f, isTerminal }, progress)
  const create: CreateFlags = {
    pull: f.pull,
    build: f.build,
    recreate: true,
    deps: true,
    start: true,
    removeOrphans: f.removeOrphans,
    quietPull: f.quietPull,
  } as CreateFlags
  const whole = withApiSocket(context.project([service]), clientConfigText)
  const needs = f.deps ? Object.keys(whole.services[service]!.depends_on ?? {}).filter((d) => d in whole.services) : []
  const states = new ContainerWatcher(api, whole.name)
  let running: Container[]
  try {
    // As for `up`, this provides images, networks, volumes and dependencies, but no container of the service itself.
    const flags = { ...create, deps: f.deps }
    await bringUp(context, api, [...needs, service], flags, { progress, states, untouched: [service] })
    running = await context.containers(whole.name)
    const containers = (of: string) =>
      running.filter((c) => c.Labels[LABEL.service] === of).map((c) => [containerName(c), c.Id] as const)
    if (f.deps) await dependencyWaiter({ project: whole, states, progress, warn: context.warn, containers })(service)
  } finally {
    states.close()
    progress.close()
  }
  const project: Project = {
    ...whole,
    services: { ...whole.services, [service]: await changed(whole.services[service]!, command, f, isTerminal) },
  }
  const slug = randomBytes(6).toString('hex')
  const name = f.name ?? [project.name, service, 'run', slug].join(project.separator)
  const image = imageOf(whole, service)
  const found = await findImage(api, image)
  const body = containerBody(project, {
    service,
    number: 1,
    name,
    image: { name: image, id: found!.Id, volumes: [] },
    replaces: null,
    containers: (of) =>
      running.filter((c) => c.Labels[LABEL.service] === of).map((c) => ({ id: c.Id, name: containerName(c) })),
    oneOff: {
      slug,
      removes: f.rm ?? false,
      attachesStdin: f.interactive && !f.detach,
      usesAliases: f.useAliases ?? false,
    },
    version: COMPOSE_VERSION,
    envFiles: context.flags().envFile ?? [],
    readFile: readFileText,
  })
  const files = injectedFiles(project, project.services[service]!)
  const created = await api.post<{ Id: string }>('/containers/create', {
    query: { name, platform: whole.services[service]!.platform ?? whole.platform },
    body,
  })
  await inject(api, created.Id, files)
  if (f.detach) {
    await api.post(`/containers/${created.Id}/start`)
    return context.cli.out(`${created.Id}\n`)
  }
  const stdin = f.interactive
  const socket = await api.hijack(`/containers/${created.Id}/attach`, {
    query: { stream: true, stdin, stdout: true, stderr: true },
    stdin,
  })
  const quiet = isTerminal
    ? () => {}
    : proxySignals((signal) => api.post(`/containers/${created.Id}/kill`, { query: { signal } }))
  try {
    const ended = await exitStatus(api, created.Id, f.rm ? 'removed' : 'next-exit')
    await api.post(`/containers/${created.Id}/start`)
    const how = await streamTerminal({ socket, tty: isTerminal, stdin, detachKeys: '' }, (w, h) =>
      api.post(`/containers/${created.Id}/resize`, { query: { w, h } }),
    )
    if (how === 'ended') process.exitCode = await ended()
  } finally {
    quiet()
    socket.destroy()
  }
}
