import { ApiError } from '../../common/engine-client.js'
import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import { stopAll, UP } from '../../compose/executor/stop.js'
import { type Container, containerName, LABEL, type Project } from '../../compose/index.js'
import type { Api } from '../api.js'
import { Exit } from '../command.js'
import { type AbortFlags, AbortPolicy } from './abort-policy.js'
import { AttachedOutput } from './attached-output.js'
import { bringUp, type CreateFlags } from './bring-up.js'
import type { Context } from './context.js'
import type { Progress } from './progress.js'
import { hasColour } from './terminal.js'
import { rulesOf, type Watching, watch } from './watch.js'

/** The flags of an `up` that shows the output of its containers. */
export interface AttachFlags extends AbortFlags {
  readonly attach?: string[]
  readonly noAttach?: string[]
  readonly attachDependencies?: boolean
  readonly color: boolean
  readonly logPrefix: boolean
  readonly timestamps?: boolean
  readonly watch?: boolean
}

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
  const name = context.projectOrName().name
  const states = new ContainerWatcher(api, name)
  const output = new AttachedOutput(api, states, name, {
    hasPrefix: f.logPrefix,
    hasTime: f.timestamps ?? false,
    hasColour: f.color && hasColour(process.stdout, context.flags().ansi),
  })
  /** The times at which containers ended, by their ids. If one starts again, its output since then is shown. */
  const ended = new Map<string, string>()
  const running = new Map<string, string>()
  let project: Project | null = null
  const isShown = (service: string): boolean => {
    if (f.noAttach?.includes(service)) return false
    if (f.attach) return f.attach.includes(service)
    if (project?.services[service]?.attach === false) return false
    return services.length === 0 || services.includes(service) || (f.attachDependencies ?? false)
  }

  const policy = new AbortPolicy(f)
  let isStopping = false
  let isUp = false
  let end = (): void => {}
  const over = new Promise<void>((resolve) => {
    end = resolve
  })
  let resolveAllExited = (): void => {}
  const allExited = new Promise<void>((resolve) => {
    resolveAllExited = resolve
  })
  /** The start requests of this command. A stop or kill that overtook one would leave its container running. */
  const starts: Promise<unknown>[] = []
  /** The ids of the containers that this command has started, until the event of their exit has arrived. */
  const awaitingExit = new Set<string>()
  /** The containers of the selected services. There are none before there is a plan, since nothing was started. */
  const containers = async (): Promise<Container[]> =>
    project ? context.containers(name, { services: Object.keys(project.services) }) : []
  const left = async (): Promise<Container[]> => (await containers()).filter((c) => UP.includes(c.State))
  const stop = async (): Promise<void> => {
    isStopping = true
    progress.resume()
    await Promise.allSettled(starts)
    await stopAll(api, project, await left(), { timeout: f.timeout, progress })
  }
  /**
   * Ends the command once no container runs any more. A container that its restart policy is about to start again
   * counts as running. Nothing ends before all containers have been started.
   */
  const endIfAllEnded = (): void => {
    // With --watch the command goes on, since the next change of a file can bring containers back.
    if (!isUp || isStopping || watching) return
    containers()
      .then((listed) => {
        // The list can show an exit before its event, which has the exit code.
        const all = listed.filter((c) => UP.includes(c.State) || awaitingExit.has(c.Id))
        // Containers that are not shown, such as those of dependencies, keep running when the command ends.
        const shown = all.filter((c) => isShown(c.Labels[LABEL.service]!))
        const isAnyShown = Object.keys(project?.services ?? {}).some(isShown)
        if ((isAnyShown ? shown : all).length === 0) end()
      })
      .catch(end)
  }
  await states.open()
  states.listen((e) => {
    const { ID, Attributes } = e.Actor
    if (e.Action === 'start' && Attributes[LABEL.isOneOff] !== 'True') {
      const container = Attributes.name ?? ID
      running.set(ID, container)
      const since = ended.get(ID)
      if (since) output.resume(ID, container, since)
      // This is a new container, which a rebuild has created.
      else if (watching && !output.streams.has(ID) && isShown(Attributes[LABEL.service] ?? ''))
        output.follow(ID, container, '0').catch(() => {}) // the container was removed
      ended.delete(ID)
    }
    if (e.Action !== 'die' || !running.has(ID)) return
    ended.set(ID, (e.timeNano / 1e9).toFixed(6))
    const code = Number(Attributes.exitCode ?? 0)
    const service = Attributes[LABEL.service] ?? ''
    const container = output.shortName(running.get(ID)!)
    if (isShown(service)) context.cli.out(`${container} exited with code ${code}\n`)
    running.delete(ID)
    awaitingExit.delete(ID)
    if (running.size === 0) resolveAllExited()
    if (policy.onExit(service, container, code) && !isStopping) {
      context.cli.err('Aborting on container exit...\n')
      stop()
        .catch((error: Error) => context.warn(error.message))
        .finally(end)
      return
    }
    endIfAllEnded()
  })

  let status = 0
  let interrupts = 0
  const interrupt = (): void => {
    interrupts++
    if (interrupts === 1) {
      progress.suspend()
      context.cli.err('\nGracefully stopping... (press Ctrl+C again to force)\n')
      stop()
        .catch((error: Error) => context.warn(error.message))
        .finally(end)
    } else if (interrupts === 2) {
      context.cli.err('Killing... (press Ctrl+C again to exit without waiting)\n')
      // The first kill shortens a restart that is still stopping its container.
      kill()
        .then(() => Promise.allSettled(starts))
        .then(kill)
        .catch((error: Error) => context.warn(error.message))
        .finally(end)
    } else {
      context.warn('Containers may still be running: run "shoal compose stop"')
      end()
    }
  }
  const kill = async (): Promise<void> => {
    const unlessExited = (e: unknown): void => {
      if (!(e instanceof ApiError && [404, 409].includes(e.status))) context.warn((e as Error).message)
    }
    await Promise.all((await left()).map((c) => api.post(`/containers/${c.Id}/kill`).catch(unlessExited)))
  }
  const exitCode = async (service: string): Promise<number> => {
    const [c] = await context.containers(name, { services: [service] })
    return c ? (await states.inspect(c.Id)).State.ExitCode : 0
  }
  const rules = f.watch ? rulesOf(context, context.project(services, f.deps)) : []
  let watching: Watching | null = null
  let attaching = ''
  const printAttaching = (): void => {
    progress.suspend()
    if (attaching) context.cli.out(attaching)
    attaching = ''
  }
  process.on('SIGINT', interrupt).on('SIGTERM', interrupt)
  const lost = states.lost().then(() => {
    throw new Exit(1, `Lost connection to ${api.host}. Containers may still be running.`)
  })
  lost.catch(() => {}) // the last race below reports it
  try {
    const done = bringUp(context, api, services, f, {
      progress,
      states,
      prepare: (p, plan) => {
        project = p
        for (const s of [f.exitCodeFrom, ...(f.attach ?? [])])
          if (s && !(s in p.services)) throw new Exit(1, `no such service: ${s}`)
        policy.setProject(p)
        for (const c of plan.kept) if (UP.includes(c.State)) policy.onStart(c.Labels[LABEL.service]!)
        const names = [
          ...plan.kept.map(containerName),
          ...plan.steps.flatMap((s) => (s.do === 'create' ? [s.name] : [])),
        ]
        output.expect(names)
        attaching = `Attaching to ${names.map(output.shortName).sort().join(', ')}\n`
      },
      beforeStart: async (id, container, service) => {
        if (isStopping) throw new Exit(130)
        printAttaching()
        if (isShown(service)) await output.follow(id, container)
        if (isStopping) throw new Exit(130)
      },
      aroundStart: (id, service, send) => {
        if (isStopping) throw new Exit(130)
        awaitingExit.add(id)
        policy.onStart(service)
        const request = send()
        starts.push(request)
        return request
      },
      hookOutput: (container, service) => (isShown(service) ? output.forHooks(container) : undefined),
    })
    // Ctrl-C makes the remaining steps fail. These errors are expected, so nobody reports them.
    done.catch(() => {})
    await Promise.race([done.catch((e: unknown) => (isStopping ? over : Promise.reject(e))), over])
    if (!isStopping) {
      const { ids } = await done
      printAttaching()
      for (const c of await left()) {
        if (running.has(c.Id) || ![...ids.values()].includes(c.Id)) continue
        running.set(c.Id, containerName(c))
        if (isShown(c.Labels[LABEL.service]!)) await output.follow(c.Id, containerName(c))
      }
      if (rules.length > 0) watching = await watch(context, api, rules, {})
      isUp = true
      endIfAllEnded()
    }
    await Promise.race([over, lost])
    // The engine may answer a stop before it sends the event that the container has ended.
    const last = [...output.streams.values(), ...(isStopping && running.size > 0 ? [allExited] : [])]
    await Promise.race([Promise.all(last), new Promise((resolve) => setTimeout(resolve, 1000).unref())])
    if (interrupts === 0) status = await policy.status(exitCode)
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
    await (watching as Watching | null)?.close()
    states.close()
    progress.close()
  }
  if (interrupts > 0) throw new Exit(130)
  if (status > 0) throw new Exit(status)
}
