import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import { UP } from '../../compose/executor/stop.js'
import { type Container, containerName, LABEL } from '../../compose/index.js'
import { Exit } from '../command.js'
import type { Context } from './context.js'

/** Follows a container's log until it exits, from `since` or, if null, as the flags say. */
type Read = (id: string, container: string, since: string | null) => Promise<void>

/** Carries out `logs --follow`. Containers that start later are shown too. It ends when no container runs any more. */
export async function followLogs(
  context: Context,
  services: readonly string[],
  index: number | undefined,
  read: Read,
): Promise<void> {
  const api = await context.api()
  const { name, project } = context.projectOrName()
  const states = new ContainerWatcher(api, name)
  const reading = new Map<string, Promise<void>>()
  const ends = new Map<string, string>()
  let active = 0
  let finish = (): void => {}
  let fail = (_: unknown): void => {}
  const over = new Promise<void>((resolve, reject) => {
    finish = resolve
    fail = reject
  })
  const finishIfAllEnded = async (): Promise<void> => {
    if (active > 0) return
    const { containers } = await context.selectContainers(services)
    if (active === 0 && !containers.some((c) => UP.includes(c.State))) finish()
  }
  const show = (id: string, container: string, isOld: boolean): void => {
    active++
    const before = reading.get(id) ?? Promise.resolve()
    const now = before
      .then(() => read(id, container, isOld ? null : (ends.get(id) ?? '0')))
      .catch((e: unknown) => {
        if (isOld) throw e // a container that has just started may be removed already
      })
      .then(() => {
        active--
      })
    reading.set(id, now)
    now.then(finishIfAllEnded).catch(fail)
  }
  const hasIndex = (labels: Container['Labels']): boolean => !index || Number(labels[LABEL.number]) === index
  const isWanted = (labels: Container['Labels']): boolean => {
    const service = labels[LABEL.service] ?? ''
    if (labels[LABEL.isOneOff] === 'True' || !hasIndex(labels)) return false
    if (services.length > 0) return services.includes(service)
    return !project || service in project.services || service in project.disabled
  }
  states.listen((e) => {
    const { ID, Attributes } = e.Actor
    if (e.Action === 'die') ends.set(ID, (e.timeNano / 1e9).toFixed(6))
    else if (e.Action === 'start' && isWanted(Attributes)) show(ID, Attributes.name ?? ID, false)
  })
  try {
    await states.open()
    const lost = states.lost().then(() => {
      throw new Exit(1, `Lost connection to ${api.host}. Containers may still be running.`)
    })
    lost.catch(() => {}) // the race below reports it
    const { containers } = await context.selectContainers(services)
    for (const c of containers) if (hasIndex(c.Labels) && !reading.has(c.Id)) show(c.Id, containerName(c), true)
    if (reading.size > 0) await Promise.race([over, lost])
  } finally {
    states.close()
  }
}
