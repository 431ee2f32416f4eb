import { systemClock } from '../../common/clock.js'
import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import { cancelPreStart } from '../../compose/executor/pre-start.js'
import { isStopped, type Row, type RunTable, serviceOf } from '../../compose/executor/run-table.js'
import { stopAll } from '../../compose/executor/stop.js'
import { type Container, containerName } from '../../compose/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import { bringUp, type CreateFlags } from './bring-up.js'
import { ContainerOutput, lostConnection } from './container-output.js'
import type { Context } from './context.js'
import { LogPrinter, shortName } from './log-lines.js'
import type { Progress } from './progress.js'
import { hasColour } from './terminal.js'
import { decide, exitText, ownRows, type Phase, type PolicyFlags, type UpPolicy, upPolicy } from './up-policy.js'
import { rulesOf, type Watching, watch } from './watch.js'

/** The flags of an `up` that shows the output of its containers. */
export interface AttachFlags extends PolicyFlags {
  readonly color: boolean
  readonly logPrefix: boolean
  readonly timestamps?: boolean
}

/** How long the last output may take, in ms. An attachment that came just after an exit never ends. */
const LAST_OUTPUT_MS = 10_000

/**
 * Runs `up` in the foreground: shows the output of the containers until they exit. Ctrl-C stops them, dependents first,
 * a second Ctrl-C kills them, and a third one exits without waiting.
 *
 * @throws Exit 130 after Ctrl-C, or with the exit code that the flags select
 */
export async function upAttached(
  context: Context,
  api: Api,
  services: readonly string[],
  f: CreateFlags & AttachFlags,
  progress: Progress,
): Promise<void> {
  const states = new ContainerWatcher(api, context.projectOrName().name)
  const short = (container: string): string => shortName(states.project, container)
  const isColoured = f.color && hasColour(process.stdout, context.flags().ansi)
  const printer = new LogPrinter({ hasPrefix: f.logPrefix, hasTime: f.timestamps ?? false, hasColour: isColoured })
  const output = new ContainerOutput(api, states, printer)
  const rules = f.watch ? rulesOf(context, context.project(services, f.deps)) : []
  /** The start requests of this command. A stop or kill that overtook one would leave its container running. */
  const starts: Promise<unknown>[] = []
  let policy: UpPolicy | null = null
  let phase: Phase = 'starting'
  let interrupts = 0
  let heading = ''
  let watching = null as Watching | null
  const { promise: ended, resolve: end } = Promise.withResolvers<Exit | null>()

  const shown = (): Row[] => ownRows(states.table, policy).filter((row) => policy?.shown.has(serviceOf(row)))
  const beginOutput = (): void => {
    progress.suspend()
    if (!heading) return
    context.cli.out(heading)
    heading = ''
    // An error means that the container or the daemon is gone, which the table shows too.
    for (const row of shown()) if (row.run === 'running') output.attach(row.id, row.name).catch(() => {})
  }
  const step = (before: RunTable = states.table): void => {
    for (const row of shown()) {
      const exit = row.exits.at(-1)
      if (exit && exit.order > before.version) {
        if (heading) beginOutput()
        context.cli.out(`${exitText(short(row.name), exit.code)}\n`)
      }
      if (!heading) output.update(row, before.rows.get(row.id))
    }
    const decision = decide(states.table, policy, phase, interrupts)
    if (decision === 'stop') {
      for (const row of interrupts === 0 ? ownRows(states.table, policy) : []) {
        const exit = policy?.shown.has(serviceOf(row)) ? undefined : row.exits.at(-1)
        if (exit) context.cli.err(`${exitText(short(row.name), exit.code)}\n`)
      }
      if (interrupts === 0) context.cli.err('Aborting on container exit...\n')
      phase = 'stopping'
      progress.resume()
      void afterStarts(async () =>
        stopAll(api, policy?.project ?? null, await left(), { timeout: f.timeout, progress }),
      )
    } else if (decision === 'lost') end(lostConnection(api))
    else if (decision !== 'continue') end(decision.status === 0 ? null : new Exit(decision.status, decision.message))
  }
  const left = async (): Promise<Container[]> => {
    await states.refresh()
    return [...states.table.rows.values()]
      .filter((row) => policy && serviceOf(row) in policy.project.services && !isStopped(row))
      .map((row) => ({
        Id: row.id,
        Names: [`/${row.name}`],
        Labels: row.labels,
        State: row.state?.Status ?? 'running',
      }))
  }
  const warn = (e: Error): void => {
    if (!(e instanceof ApiError && [404, 409].includes(e.status))) context.warn(e.message)
  }
  const kill = async (): Promise<unknown> =>
    Promise.all((await left()).map((c) => api.post(`/containers/${c.Id}/kill`).catch(warn)))
  const afterStarts = async (stop: () => Promise<unknown>): Promise<void> => {
    await Promise.allSettled(starts)
    if (policy) await cancelPreStart(api, policy.project).catch(warn)
    await stop().catch(warn)
    await states.refresh().catch(warn)
    phase = 'stopped'
    step()
  }
  const interrupt = (): void => {
    interrupts++
    if (interrupts === 1) {
      progress.suspend()
      context.cli.err('\nGracefully stopping... (press Ctrl+C again to force)\n')
    } else if (interrupts === 2) {
      context.cli.err('Killing... (press Ctrl+C again to exit without waiting)\n')
      // The first kill shortens a restart that is still stopping its container.
      kill().then(() => afterStarts(kill), warn)
    } else context.warn('Containers may still be running: run "shoal compose stop"')
    step()
  }
  const throwIfStopping = (): void => {
    if (phase !== 'starting') throw new Exit(130)
  }
  const start = async (): Promise<void> => {
    await states.open()
    states.listen(step)
    await bringUp(context, api, services, f, {
      progress,
      states,
      prepare: (project, plan) => {
        throwIfStopping()
        policy = upPolicy(project, plan, services, f)
        const created = plan.steps.flatMap((s) => (s.do === 'create' ? [s.name] : []))
        const names = [...plan.kept.map(containerName), ...created].map(short)
        printer.expect(names)
        heading = `Attaching to ${names.sort().join(', ')}\n`
        step()
        throwIfStopping()
      },
      beforeStart: async (id, container, service) => {
        throwIfStopping()
        beginOutput()
        if (policy?.shown.has(service)) await output.attach(id, container)
        throwIfStopping()
      },
      aroundStart: (send) => {
        throwIfStopping()
        starts.push(send())
        return starts.at(-1)!
      },
      hookOutput: (container, service) => {
        if (!policy?.shown.has(service)) return undefined
        if (phase === 'starting') beginOutput()
        const prefix = `${short(container)} ->`
        return { out: printer.writer(prefix, process.stdout), err: printer.writer(prefix, process.stderr) }
      },
    })
    throwIfStopping()
    beginOutput()
    if (rules.length > 0) watching = await watch(context, api, rules, {})
    await states.refresh()
    throwIfStopping()
    phase = 'started'
    step()
  }

  process.on('SIGINT', interrupt).on('SIGTERM', interrupt)
  try {
    // A stop makes the remaining steps fail. These errors are expected, so nobody reports them.
    const started = start().catch((e: unknown) => (phase === 'starting' ? Promise.reject(e) : undefined))
    const exit = await Promise.race([ended, started.then(() => ended)])
    states.close()
    const last = shown().filter((row) => interrupts < 3 && row.exits.length > 0 && isStopped(row))
    const timeout = new Promise<void>((resolve) => systemClock.after(LAST_OUTPUT_MS, resolve))
    await Promise.race([Promise.all(last.map((row) => output.reading(row.id))), timeout])
    if (exit) throw exit
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
    states.close()
    await watching?.close()
    progress.close()
  }
}
