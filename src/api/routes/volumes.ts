import type { FastifyInstance } from 'fastify'
import type { VolumeJson, VolumeListJson } from '../../common/api/volume.js'
import {
  binarySize,
  checkStandbyLabels,
  conflict,
  notFound,
  SIZE_LABEL,
  unimplemented,
  volumeSizeBytes,
} from '../../common/index.js'
import { checkLabels, ignoredLabels, labelsToValidate } from '../../common/rules/known-labels.js'
import type { VolumeRecord } from '../../runtime/index.js'
import { reportChanged } from '../audit/report.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { sizeJson, takesSpace, volumeJson } from '../convert/volume.js'
import { volumeEvent } from '../object-events.js'
import { pruneEvent, Removals, unlessGoneOrInUse } from '../prune.js'
import { bool, Filters, type Query } from '../query.js'
import { isEndedTask, removeEndedTask } from '../task-containers.js'
import { isSet } from '../unknown-fields.js'
import { refuseSecondCopy } from './deployed-project.js'

/** The calls about volumes. */
export function registerVolumes(app: FastifyInstance, m: ApiModules): void {
  const { volumes, events } = m.engine
  const withUsage = async (records: readonly VolumeRecord[]): Promise<VolumeJson[]> => {
    const sizes = await volumes.copies.sizes?.refresh()
    return records.map((v) => {
      const size = sizes?.get(v.group ?? v.name)
      return volumeJson(size ? { ...v, status: { ...v.status, FileSystem: sizeJson(size) } } : v)
    })
  }

  app.get('/volumes', async (request): Promise<VolumeListJson> => {
    const f = Filters.parse(request.query as Query, ['dangling', 'driver', 'label', 'name'])
    const dangling = f.has('dangling') ? f.bool('dangling', false) : null
    const warnings: string[] = []
    const all = (await volumes.list((w) => warnings.push(w))).filter(
      (v) =>
        f.name('name', v.name) &&
        f.exact('driver', v.driver) &&
        f.labels('label', v.labels) &&
        (dangling === null || dangling === (volumes.users(v.name).length === 0)),
    )
    return { Volumes: await withUsage(all), Warnings: warnings.length > 0 ? warnings : null }
  })

  app.post('/volumes/create', async (request, reply) => {
    const b = object<{
      Name?: string
      Driver?: string
      DriverOpts?: Record<string, string> | null
      Labels?: Record<string, string> | null
      ClusterVolumeSpec?: object | null
    }>(
      request.body,
      { Name: 'string', Driver: 'string', DriverOpts: 'map', Labels: 'map', ClusterVolumeSpec: 'object' },
      'volume',
    )
    if (isSet(b.ClusterVolumeSpec))
      throw unimplemented(
        'clusterVolume',
        'ClusterVolumeSpec is not supported: this engine has no CSI plugins; create the volume without it',
      )
    checkLabels(ignoredLabels(b.Labels, 'volume'), ignoredLabels(volumes.copies.get(b.Name ?? '')?.labels, 'volume'))
    const labels = labelsToValidate(b.Labels)
    checkStandbyLabels(labels)
    if (!volumes.copies.get(b.Name ?? '')) await refuseSecondCopy(m, 'volume', b.Labels)
    if (b.Name && labels[SIZE_LABEL] !== undefined) await growExisting(m, b.Name, volumeSizeBytes(labels))
    const v = await volumes.create({
      name: b.Name || undefined,
      driver: b.Driver || undefined,
      options: b.DriverOpts ?? undefined,
      labels: b.Labels ?? undefined,
    })
    reply.code(201)
    return volumeJson(v)
  })

  app.get<{ Params: { name: string } }>(
    '/volumes/:name',
    async (request) => (await withUsage([await volumes.get(request.params.name)]))[0],
  )

  app.put<{ Params: { name: string } }>('/volumes/:name', async (request) => {
    throw notFound('noClusterVolume', `no cluster volume "${request.params.name}": only cluster volumes can be updated`)
  })

  app.delete<{ Params: { name: string } }>('/volumes/:name', async (request, reply) => {
    await removeVolume(m, request.params.name, bool(request.query as Query, 'force'))
    return reply.code(204).send()
  })

  app.post('/volumes/prune', async (request) => {
    const f = Filters.parse(request.query as Query, ['label', 'label!', 'all'])
    // From API 1.42 on, only anonymous volumes are removed, unless "all" asks for the named ones too.
    const all = f.bool('all', request.apiVersion < '1.42')
    const removals = new Removals()
    let reclaimed = 0
    for (const v of await volumes.list()) {
      // Volumes of plugins are not pruned, as with dockerd.
      if (v.driver !== 'local' || m.volumeHomes?.isProtected(v.name)) continue
      if (volumes.users(v.name).length > 0 || (!all && !v.anonymous)) continue
      if (!f.labels('label', v.labels) || !f.notLabels('label!', v.labels)) continue
      const size = await removals.attempt(v.name, async () => {
        const bytes = takesSpace(v) ? ((await unlessGoneOrInUse(volumes.usage(v.name))) ?? 0) : 0
        await volumes.remove(v.name, { force: false })
        return bytes
      })
      if (size === null) continue
      reportChanged(request, 'volume', [v.name])
      events.publish(volumeEvent('destroy', v))
      reclaimed += size
    }
    events.publish(pruneEvent('volume', reclaimed))
    removals.throwIfFailed()
    return { VolumesDeleted: removals.removed, SpaceReclaimed: reclaimed }
  })
}

/** Creating a volume again changes nothing, except that a larger size makes it grow. */
async function growExisting({ engine }: ApiModules, name: string, sizeBytes: number): Promise<void> {
  const { copies } = engine.volumes
  const presentBytes = copies.sizes?.statuses().get(name)?.sizeBytes ?? 0
  if (copies.get(name) === null || presentBytes === sizeBytes) return
  if (presentBytes > 0 && presentBytes < sizeBytes) return copies.sizes?.grow(name, sizeBytes)
  throw conflict(
    'needsConversion',
    `volume ${name} exists with ${presentBytes ? `a size of ${binarySize(presentBytes)}` : 'no size'}: to convert it, put ${SIZE_LABEL} on its service's mount and run "shoal volume move ${name} NODE"`,
  )
}

/** Removes a volume of this node. For one that has a home, the managers have to agree first. */
export async function removeVolume({ engine, volumeHomes }: ApiModules, name: string, force: boolean): Promise<void> {
  const users = engine.volumes.users(name)
  const ended = engine.containers.list().filter((container) => users.includes(container.id) && isEndedTask(container))
  const hasHome = volumeHomes?.hasHome(name) === true
  // Without the managers' agreement it is refused, also if its containers are gone by the time that it is locked.
  const isRefused = hasHome && users.length > ended.length
  if (hasHome && !isRefused) {
    await volumeHomes.removeHome(name)
    // No service mounts it, so these are only the task history.
    for (const { id } of ended) await removeEndedTask(engine.containers, id)
  }
  const removed = await engine.volumes.remove(name, { force, users: isRefused ? () => users : undefined })
  if (removed) engine.events.publish(volumeEvent('destroy', removed))
}
