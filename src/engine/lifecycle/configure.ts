import type { HostConfig } from '../api-types.js'
import type { Container } from '../container/container.js'
import { requestedMounts, withWritableSubmounts } from '../container/mount-spec.js'
import type { MountRecord } from '../container/record.js'
import type { EngineContext } from '../context.js'
import { removeImageMounts } from '../mounts/image-mounts.js'
import { commitAnonymousVolumes, populateVolumes, removeAnonymousVolumes, resolveMounts } from '../mounts/volumes.js'
import { requestedEndpoints } from '../network/endpoints.js'
import { UndoList } from '../rollback.js'
import { labelsFor } from '../security/label-options.js'
import { resolveNamespaceContainers, volumesFromMounts } from './create.js'
import { checkConfig, withDefaults } from './validate.js'

/**
 * Replaces the host configuration of a stopped container. Clients before API 1.24 send it with the start request.
 * Anonymous volumes are reused if they are still specified, and removed otherwise.
 */
export async function configureContainer(ctx: EngineContext, container: Container, given: HostConfig): Promise<void> {
  await container.lifecycle.locked(async () => {
    const { record, id } = container
    if (record.status !== 'created' && record.status !== 'exited') return
    // dockerd fills these in at such a start, and clients look for them.
    const dns = { Dns: given.Dns ?? [], DnsOptions: given.DnsOptions ?? [], DnsSearch: given.DnsSearch ?? [] }
    const host = withDefaults({ ...given, ...dns }, ctx.options, ctx.facts.cgroupVersion)
    checkConfig(record.config, host, ctx.options, {})
    const endpoints =
      host.NetworkMode === record.networkMode
        ? record.endpoints
        : requestedEndpoints(ctx, id, record.config, host, undefined)
    resolveNamespaceContainers(ctx, host)
    const labels = labelsFor(ctx, host)
    const wanted = requestedMounts(record.config, host, volumesFromMounts(ctx, host)).map(withWritableSubmounts)
    const anonymous = new Map(record.mounts.filter((m) => m.isAnonymous).map((m) => [m.destination, m]))
    const isReused = (m: { readonly type: string; readonly source: string; readonly destination: string }): boolean =>
      m.type === 'volume' && m.source === '' && anonymous.has(m.destination)
    const undo = new UndoList(ctx.logger, { containerId: id })
    const before = record.mounts
    try {
      const { mounts, toPopulate } = await resolveMounts(
        ctx,
        id,
        wanted.filter((m) => !isReused(m)),
        undo,
      )
      await populateVolumes(ctx, id, toPopulate)
      const stay = wanted.filter(isReused).map((m): MountRecord => anonymous.get(m.destination)!)
      const next = { hostConfig: host, labels, networkMode: host.NetworkMode!, endpoints, mounts: [...mounts, ...stay] }
      await ctx.store.put({ ...record, ...next })
      Object.assign(record, next)
      await commitAnonymousVolumes(ctx, mounts)
      ctx.registry.unclaim(id)
    } catch (caught) {
      ctx.registry.unclaim(id)
      await undo.run()
      throw caught
    }
    await removeImageMounts(ctx, before)
    const names = new Set(record.mounts.map((m) => m.name))
    await removeAnonymousVolumes(
      ctx,
      container,
      before.filter((m) => !names.has(m.name)),
    )
  })
}
