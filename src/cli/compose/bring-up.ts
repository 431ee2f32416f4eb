import { Option } from 'commander'
import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import { fetchExisting, idsOf } from '../../compose/executor/engine.js'
import type { Run } from '../../compose/executor/run-plan.js'
import {
  type Container,
  checkForContainers,
  containerName,
  hashVersion,
  isTrue,
  type Plan,
  type PlanOptions,
  type Project,
  planUp,
  type Recreate,
  stepText,
  withApiSocket,
} from '../../compose/index.js'
import type { Api } from '../api.js'
import { type Command, collect, Exit } from '../command.js'
import { clientConfigText } from '../registry-auth.js'
import type { Context } from './context.js'
import { refuseSecondCopy } from './deployed.js'
import { dockerComposeVersion } from './docker-compose-version.js'
import { ensureImages, type ImageFlags } from './images.js'
import type { Progress } from './progress.js'

/** The flags of the commands that create containers. */
export interface CreateFlags extends ImageFlags {
  readonly forceRecreate?: boolean
  readonly recreate: boolean
  readonly alwaysRecreateDeps?: boolean
  readonly removeOrphans?: boolean
  readonly renewAnonVolumes?: boolean
  readonly scale?: string[]
  readonly deps: boolean
  readonly start: boolean
  readonly timeout?: number
  readonly dryRun?: boolean
}

/** How progress is shown, by --progress, --ansi and the `--quiet` of a command. @throws Exit for an unknown value */
export const style = (context: Context, quiet = false): 'live' | 'plain' | 'quiet' => {
  const { progress, ansi } = context.flags()
  if (!['auto', 'tty', 'plain', 'quiet'].includes(progress))
    throw new Exit(1, `unsupported --progress value ${JSON.stringify(progress)}`)
  if (quiet || progress === 'quiet') return 'quiet'
  const isTerminal = process.stderr.isTTY === true && ansi !== 'never'
  return progress === 'tty' || (progress === 'auto' && isTerminal) ? 'live' : 'plain'
}

/** Makes an option such as --no-build. Without this, commander would take it for the opposite of --build. */
export function negativeFlag(flags: string, name: string, description: string): Option {
  const option = new Option(flags, description)
  option.negate = false
  option.attributeName = () => name
  return option
}

/** Adds the flags that `up` and `create` have in common. */
export const createFlags = (c: Command): Command =>
  c
    .option('--build', 'build images before starting containers')
    .addOption(negativeFlag('--no-build', 'noBuild', "don't build an image, even if it's policy"))
    .option('--pull <policy>', 'pull image before running ("always"|"missing"|"never")', 'policy')
    .option('--quiet-pull', 'pull without printing progress information')
    .option('--force-recreate', "recreate containers even if their configuration and image haven't changed")
    .option('--no-recreate', "if containers already exist, don't recreate them")
    .option('--remove-orphans', 'remove containers for services not defined in the Compose file')
    .option('--scale <service=number>', 'scale SERVICE to NUM instances', collect)
    .option('--dry-run', 'show the planned changes without applying them')
    .option('-y, --yes', 'ignored: this command never prompts')

/** Refuses flags that contradict each other. */
function check(f: CreateFlags): void {
  const contradictions: readonly (readonly [boolean | undefined, string])[] = [
    [f.forceRecreate && !f.recreate, '--force-recreate and --no-recreate'],
    [f.alwaysRecreateDeps && !f.recreate, '--always-recreate-deps and --no-recreate'],
    [f.build && f.noBuild, '--build and --no-build'],
    [f.removeOrphans && isTrue(process.env.COMPOSE_IGNORE_ORPHANS), '--remove-orphans and COMPOSE_IGNORE_ORPHANS'],
  ]
  for (const [isGiven, what] of contradictions) if (isGiven) throw new Exit(1, `${what} are incompatible`)
}

/** Applies --scale, and the default platform to services that are built here. Their hash then includes the platform. */
function withScaleAndPlatform(p: Project, all: readonly string[] = []): Project {
  const services = Object.fromEntries(
    Object.entries(p.services).map(([name, s]) => [
      name,
      p.platform && s.build && !s.platform ? { ...s, platform: p.platform } : s,
    ]),
  )
  for (const one of all) {
    const m = /^(.+)=(\d+)$/.exec(one)
    if (!m) throw new Exit(1, `invalid --scale option ${JSON.stringify(one)}: expected SERVICE=NUMBER`)
    const [, name, n] = m as unknown as [string, string, string]
    const s = services[name]
    if (!s) throw new Exit(1, `no such service: ${name}`)
    if (Number(n) > 1 && s.container_name)
      throw new Exit(1, `service ${name} has the container name ${s.container_name}: it cannot be scaled`)
    services[name] = { ...s, scale: Number(n) }
  }
  return { ...p, services }
}

/** What callers of `bringUp` pass to it. */
export interface BringUp {
  readonly progress: Progress
  readonly states?: ContainerWatcher
  readonly beforeStart?: Run['beforeStart']
  readonly aroundStart?: Run['aroundStart']
  readonly hookOutput?: Run['hookOutput']
  readonly untouched?: readonly string[]
  /** Called with the plan before its first step. */
  readonly prepare?: (p: Project, plan: Plan) => void
}

/** The result of `bringUp`. */
export interface Up {
  readonly project: Project
  /** The ids of the services' containers, by their names. */
  readonly ids: ReadonlyMap<string, string>
}

/** A container's anonymous volumes, as text for messages. */
export const anonymousVolumesOf = (c: Container): string[] =>
  (c.Mounts ?? [])
    .filter((m) => /^[0-9a-f]{64}$/.test(m.Name ?? ''))
    .map((m) => `the anonymous volume ${m.Name} (${m.Destination} of ${containerName(c)})`)

/** Shows the containers that are running already and need no change. */
function reportRunning(plan: Plan, progress: Progress): void {
  const running = plan.kept.filter((c) => c.State === 'running')
  progress.reportAll(
    running.map((c) => `Container ${containerName(c)}`),
    'Running',
  )
}

/**
 * Makes networks, volumes and containers match the project's files, after getting the images. Containers are only
 * started with `f.start`. A dry run prints the steps instead.
 */
export async function bringUp(
  context: Context,
  api: Api,
  services: readonly string[],
  f: CreateFlags,
  o: BringUp,
): Promise<Up> {
  check(f)
  if (f.renewAnonVolumes && !f.recreate) context.warn('--renew-anon-volumes has no effect with --no-recreate')
  const project = withApiSocket(withScaleAndPlatform(context.project(services, f.deps), f.scale), clientConfigText)
  checkForContainers(project)
  const [, { images, ...existing }] = await Promise.all([context.deployed(), fetchExisting(api, project)])
  await refuseSecondCopy(context, project, { containers: existing.containers, untouched: o.untouched ?? [] })
  // Query the version of the host's docker compose while images are pulled. The `await` below reports an error.
  const installed = existing.containers.length === 0 ? dockerComposeVersion(project) : undefined
  installed?.catch(() => {})
  const isDry = f.dryRun || context.flags().dryRun
  if (!isDry) await ensureImages(context, api, project, images, f, o.progress)
  const recreate: Recreate = !f.recreate ? 'never' : f.forceRecreate || f.renewAnonVolumes ? 'always' : 'changed'
  const options: PlanOptions = {
    recreate,
    recreateDependencies: f.alwaysRecreateDeps ? 'always' : f.recreate ? 'changed' : 'never',
    named: services,
    starts: f.start,
    removesOrphans: f.removeOrphans ?? context.isSet('COMPOSE_REMOVE_ORPHANS'),
    ignoresOrphans: context.isSet('COMPOSE_IGNORE_ORPHANS'),
    ...(o.untouched ? { untouched: o.untouched } : {}),
  }
  const plan = planUp(project, { ...existing, images: idsOf(images) }, options)
  for (const w of plan.warnings) context.warn(w)
  for (const s of plan.steps)
    if (f.renewAnonVolumes && s.do === 'create' && s.replaces)
      for (const volume of anonymousVolumesOf(s.replaces))
        context.warn(`--renew-anon-volumes replaces ${volume} with an empty one`)
  reportRunning(plan, o.progress)
  if (isDry) {
    for (const s of plan.steps) context.cli.out(`DRY-RUN MODE -  ${stepText(s)}\n`)
    return { project, ids: new Map() }
  }
  o.prepare?.(project, plan)
  if (plan.steps.length === 0) return { project, ids: new Map(plan.kept.map((c) => [containerName(c), c.Id])) }
  // Only new containers need the version, and asking for it starts a process.
  const version = plan.steps.some((s) => s.do === 'create')
    ? hashVersion(existing.containers, await (installed ?? dockerComposeVersion(project)))
    : plan.version
  const { runPlan } = await import('../../compose/executor/run-plan.js')
  const { withInterruptibleHooks } = await import('./interrupt-hooks.js')
  const run = (aroundStart: NonNullable<Run['aroundStart']>): Promise<Map<string, string>> =>
    runPlan(
      {
        api,
        project,
        images,
        progress: o.progress,
        states: o.states ?? new ContainerWatcher(api, project.name),
        timeout: f.timeout,
        renewsAnonymousVolumes: f.renewAnonVolumes ?? false,
        envFiles: context.flags().envFile ?? [],
        warn: context.warn,
        limited: context.limited,
        beforeStart: o.beforeStart ?? (async () => {}),
        aroundStart,
        ...(o.hookOutput ? { hookOutput: o.hookOutput } : {}),
      },
      { ...plan, version },
    )
  return { project, ids: await (o.aroundStart ? run(o.aroundStart) : withInterruptibleHooks(api, project, run)) }
}
