// What has to hold for the members of groups. The check `data` finds any loss that these do not allow.

import type { Volume } from '#proto'
import { equal } from '../../../../src/manager/objects/index.js'
import { memberNames, volumeName } from '../../../../src/manager/volume-model/lookup.js'
import { isDurable, type Write } from '../../../integration/operations/observations.js'
import type { Check } from '../contract.js'
import { dataOf } from '../model/disk.js'
import type { Container } from '../model/executor.js'
import { writesIn } from '../model/writes.js'
import type { Simulation } from '../simulation.js'
import { eventCheck } from './tasks.js'

/** Of the names of the workload's services, volumes and groups. */
export const PREFIX = 'tracker_'

const durableWrites = (sim: Simulation, names: readonly string[]): Write[] =>
  sim.observations.writes.filter((write) => names.includes(write.volume) && isDurable(write))

/** The operator has given up these writes. */
export function discardWrites(sim: Simulation, names: readonly string[], sinceMs: number): void {
  for (const write of durableWrites(sim, names)) if (write.beganMs >= sinceMs) Object.assign(write, { mayBeLost: true })
}

/** Clients write to all members at the same moments, so a failover has to keep all writes of a moment or none. */
function* failoverDefects(sim: Simulation, volume: Volume): Iterable<string> {
  const name = volumeName(volume)
  const copy = sim.host(volume.home)?.disk.inactive.get(volume.copyId)?.record
  const members = memberNames(sim.view(), volume)
  const kept = new Set(members.flatMap((m) => writesIn(dataOf(copy, m))))
  const writes = durableWrites(sim, members)
  const [lastKept, firstLost] = [writes.findLast(({ id }) => kept.has(id)), writes.find(({ id }) => !kept.has(id))]
  if (!firstLost) return
  if (lastKept && lastKept.beganMs >= firstLost.beganMs)
    yield `${name} has write ${lastKept.id} to ${lastKept.volume}, but not write ${firstLost.id} to ${firstLost.volume}`
  const [lostMs, boundMs] = [writes.at(-1)!.beganMs - firstLost.beganMs, volume.lastFailover!.maxLossMs ?? Infinity]
  if (lostMs > boundMs) yield `${name} has lost the writes of ${lostMs} ms, but the reported bound is ${boundMs} ms`
  discardWrites(sim, members, firstLost.beganMs)
}

function* mountDefects(sim: Simulation, { host, task, mounts, service }: Container): Iterable<string> {
  for (const { name, copyId, members } of task.volumes) {
    const copy = host.disk.active.get(name)
    for (const member of members)
      if (copy?.cluster?.copyId !== copyId || mounts.get(member) !== dataOf(copy, member))
        yield `${service} runs on another ${member} than that of ${name}`
  }
  for (const [name, directory] of mounts)
    if (writesIn(directory).length === 0 && durableWrites(sim, [name]).length > 0)
      yield `${service} starts on an empty ${name}`
}

function* generationDefects(sim: Simulation, started: Container): Iterable<string> {
  for (const { task, service, isFenced } of sim.containers())
    for (const { name, copyId, members } of isFenced ? [] : task.volumes)
      if (members.length > 0 && started.task.volumes.some((own) => own.name === name && own.copyId !== copyId))
        yield `${started.service} and ${service} run on different copies of ${name}`
}

const startCheck = (name: string, defects: (sim: Simulation, started: Container) => Iterable<string>): Check => ({
  name,
  start: (sim, fail) =>
    sim.containerStarted.on((started) => {
      if (started.service.startsWith(PREFIX) && !started.isFenced) for (const text of defects(sim, started)) fail(text)
    }),
})

export const GROUP_CHECKS: readonly Check[] = [
  startCheck('group-mounts', mountDefects),
  startCheck('group-generation', generationDefects),
  eventCheck('group-instant', ({ kind, object, old }, sim) =>
    kind === 'volume' && old && volumeName(object).startsWith(PREFIX) && !equal(old.lastFailover, object.lastFailover)
      ? failoverDefects(sim, object)
      : [],
  ),
  eventCheck('group-objects', function* ({ kind, action, object }, sim) {
    if (kind !== 'volume') return
    const name = volumeName(object)
    if (action === 'remove') {
      if (object.isGroup && memberNames(sim.view(), object).length > 0) yield `${name} was removed before its members`
    } else if (object.group && (object.home || object.standby || !sim.view().byName('volume', object.group)?.isGroup))
      yield `the member ${name} has a home or standby of its own, or no group`
  }),
  {
    name: 'group-objects',
    end(sim, fail) {
      for (const group of sim.view().list('volume'))
        if (group.isGroup && memberNames(sim.view(), group).length === 0) fail(`${volumeName(group)} has no members`)
    },
  },
]
