import { TIMER_MAX_MS } from '../../common/clock.js'
import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import type { Condition } from '../../compose/executor/run-table.js'
import type { Project } from '../../compose/index.js'
import { type Command, collect, Exit, signedSeconds, whole } from '../command.js'
import { bringUp, type CreateFlags, createFlags, negativeFlag, style } from './bring-up.js'
import type { Context } from './context.js'
import { Progress } from './progress.js'
import type { AttachFlags } from './up-attached.js'

export interface WaitFlags {
  readonly wait?: boolean
  /** In seconds; 0 for no limit. */
  readonly waitTimeout?: number
}

export interface UpFlags extends CreateFlags, AttachFlags, WaitFlags {
  readonly detach?: boolean
}

export function registerUp(parent: Command, context: Context): void {
  const withoutAttach = negativeFlag(
    '--no-attach <service>',
    'noAttach',
    'do not attach (stream logs) to the specified services',
  ).argParser(collect)
  createFlags(parent.command('up').description('Create and start containers'))
    .argument('[service...]')
    .option('-d, --detach', 'detached mode: run containers in the background')
    .option('--no-deps', "don't start linked services")
    .option('--no-start', "don't start the services after creating them")
    .option('--always-recreate-deps', 'recreate dependent containers')
    .option(
      '-V, --renew-anon-volumes',
      'recreate anonymous volumes instead of retrieving data from the previous containers',
    )
    .option('-t, --timeout <seconds>', 'use this timeout in seconds for container shutdown', whole)
    .option('--wait', 'wait for services to be running|healthy. Implies detached mode')
    .option('--wait-timeout <seconds>', 'maximum duration to wait for the project to be running|healthy', signedSeconds)
    .option('--abort-on-container-exit', 'stops all containers if any container was stopped')
    .option('--abort-on-container-failure', 'stops all containers if any container ended with failure')
    .option(
      '--exit-code-from <service>',
      'return the exit code of the selected service container. Implies --abort-on-container-exit',
    )
    .option('--attach <service>', 'restrict attaching to the specified services', collect)
    .addOption(withoutAttach)
    .option('--attach-dependencies', 'automatically attach to log output of dependent services')
    .option('--no-color', 'produce monochrome output')
    .option('--no-log-prefix', "don't print prefix in logs")
    .option('--timestamps', 'show timestamps')
    .option('-w, --watch', 'watch source code and rebuild/refresh containers when files are updated')
    .action((services: string[], f: UpFlags) => up(context, services, f))
}

/**
 * The condition that --wait sets for a service. If others wait for its completion it must have completed, otherwise it
 * must run.
 */
const conditionOf = (p: Project | null, service: string): Condition =>
  Object.values(p?.services ?? {}).some((s) => s.depends_on?.[service]?.condition === 'service_completed_successfully')
    ? 'service_completed_successfully'
    : 'running_or_healthy'

/** @throws Exit for flags that contradict each other */
export function checkUpFlags(f: UpFlags): void {
  const isDetached = f.detach || f.wait
  if (isDetached && f.watch) throw new Exit(1, '--detach and --wait cannot be combined with --watch')
  const aborts = f.abortOnContainerExit || f.abortOnContainerFailure
  if (isDetached && (aborts || f.exitCodeFrom || f.attach || f.attachDependencies))
    throw new Exit(
      1,
      '--detach and --wait cannot be combined with --abort-on-container-exit, --abort-on-container-failure, --exit-code-from, --attach or --attach-dependencies',
    )
  if (f.abortOnContainerExit && f.abortOnContainerFailure)
    throw new Exit(1, '--abort-on-container-exit and --abort-on-container-failure are incompatible')
  if (f.attach && f.attachDependencies) throw new Exit(1, '--attach and --attach-dependencies are incompatible')
  if (f.watch && f.noBuild) throw new Exit(1, '--no-build and --watch are incompatible')
  if (f.exitCodeFrom && !f.start) throw new Exit(1, '--exit-code-from and --no-start are incompatible')
}

async function up(context: Context, services: readonly string[], f: UpFlags): Promise<void> {
  checkUpFlags(f)
  if (f.waitTimeout && !f.wait) context.warn('--wait-timeout has no effect without --wait')
  const api = await context.api()
  const progress = new Progress(context.cli, style(context))
  if (!f.detach && !f.wait && f.start && !f.dryRun && !context.flags().dryRun)
    return (await import('./up-attached.js')).upAttached(context, api, services, f, progress)
  const states = new ContainerWatcher(api, context.projectOrName().name)
  try {
    if (f.wait) await states.open()
    const { project, ids } = await bringUp(context, api, services, f, { progress, states })
    if (f.wait) await untilRunning({ project, states, progress }, ids, f)
  } finally {
    states.close()
    progress.close()
  }
}

/** Waits as `--wait` does for the containers, whose ids are given by their names. @throws Exit if one fails or is late */
export async function untilRunning(
  { project, states, progress }: { project: Project | null; states: ContainerWatcher; progress: Progress },
  ids: ReadonlyMap<string, string>,
  f: WaitFlags,
): Promise<void> {
  const hint = f.waitTimeout ? '' : ': waiting until it runs (set a limit with --wait-timeout)'
  const signal = f.waitTimeout ? AbortSignal.timeout(Math.min(f.waitTimeout * 1000, TIMER_MAX_MS)) : undefined
  await Promise.all(
    [...ids].map(async ([name, id]) => {
      progress.report(`Container ${name}`, 'Waiting')
      const onRestart = (exitCode: number): void =>
        progress.warn(`container ${name} exited (${exitCode}), and is restarted${hint}`)
      await states.until(id, (service) => conditionOf(project, service), signal, onRestart)
      progress.report(`Container ${name}`, 'Healthy')
    }),
  )
  await states.requireNoFailure([...ids.values()])
}
