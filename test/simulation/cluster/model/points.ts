// The restore points in a simulated copy. Each change is atomic, and a daemon can die before or after it.
import { intBetween, notFound } from '../../../../src/common/index.js'
import type { PointState, VolumePoints } from '../../../../src/runtime/index.js'
import { copyDirectory, removeDirectory } from './disk.js'
import type { Host } from './host.js'
import type { Process } from './process.js'
import { Snapshots, sizesOf } from './snapshots.js'

const EMPTY: PointState = { points: [], handledRequestIds: [], preparedRestoreId: '', appliedRestoreId: '' }

export function pointsOf(host: Host, process: Process): VolumePoints {
  const { sim, disk } = host
  const { directories } = sim
  const live = (name: string): string => disk.active.get(name)?.mountpoint ?? ''
  const pathOf = (name: string, id: string): string => `${live(name)}@${id}`
  const state = (name: string): PointState => sim.state(Snapshots).at(live(name)).points ?? EMPTY
  const has = (name: string, id: string): boolean => state(name).points.some((point) => point.id === id)
  const io = (): Promise<void> => process.sleep(intBetween(sim.rng, 1, 100))
  const change = async (name: string, update: (before: PointState) => Partial<PointState>): Promise<void> => {
    await io()
    if (!disk.active.has(name)) throw notFound('noSuchVolume', `no volume ${name}`)
    sim.state(Snapshots).at(live(name)).points = { ...state(name), ...update(state(name)) }
  }
  const existing = (name: string, id: string): string => {
    if (!has(name, id)) throw notFound('noSuchPoint', `restore point ${id} has been deleted`)
    return pathOf(name, id)
  }
  return {
    state,
    load: async () => {},
    take: (name, point) =>
      change(name, ({ points }) => {
        if (has(name, point.id)) return {}
        copyDirectory(directories, live(name), pathOf(name, point.id))
        const members = Object.keys(disk.active.get(name)!.members ?? {}).filter(
          (member) => point.members?.includes(member) ?? true,
        )
        return { points: [...points, { ...point, members, createdMs: Math.floor(process.now()) }] }
      }),
    markHandled: (name, id) =>
      change(name, ({ handledRequestIds }) => ({ handledRequestIds: [...handledRequestIds, id] })),
    remove: (name, ids) =>
      change(name, ({ points }) => {
        for (const id of ids) removeDirectory(directories, pathOf(name, id))
        return { points: points.filter(({ id }) => !ids.includes(id)) }
      }),
    reclaim: io,
    space: async (name) => sizesOf(host).statuses().get(name)!,
    read: async ({ name, id, member }, read) =>
      read(existing(name, id) + (member && `/${member}`), new AbortController().signal),
    isBeingRead: () => false,
    prepareRestore: (name, { id, pointId, members }) =>
      change(name, () => {
        const point = existing(name, pointId)
        const prepared = pathOf(name, 'restore')
        copyDirectory(directories, members.length > 0 ? live(name) : point, prepared)
        for (const member of members) copyDirectory(directories, `${point}/${member}`, `${prepared}/${member}`)
        return { preparedRestoreId: id }
      }),
    async endRestore(name, committedId) {
      if (state(name).preparedRestoreId === '') return
      await change(name, ({ preparedRestoreId }) => {
        if (preparedRestoreId !== committedId) return { preparedRestoreId: '' }
        copyDirectory(directories, pathOf(name, 'restore'), live(name))
        return { preparedRestoreId: '', appliedRestoreId: committedId }
      })
    },
  }
}
