import { secondWriterError, type Writers, writersOf, writersOnNode } from '../../common/rules/volume-writers.js'
import type { Container } from '../container/container.js'
import type { EngineContext } from '../context.js'

const SERVICE_LABEL = 'com.docker.swarm.service.id'

/**
 * Enforces `shoal.writers=one` for a container that is starting. It is synchronous, so that of two concurrent starts the
 * second sees the first. The caller resets `volumeClaim`. @throws conflict `volumeHasWriter`
 */
export function claimVolumes(ctx: EngineContext, container: Container): void {
  container.volumeClaim = {}
  for (const { type, name, rw } of container.record.mounts) {
    if (type !== 'volume' || !rw) continue
    const writer = ctx.registry
      .all()
      .find((c) => c !== container && c.isActive && mountsOf(c, name).some((mount) => mount.rw))
    if (!writer || volumeWriters(ctx, name) !== 'one') continue
    container.volumeClaim = null
    throw secondWriterError(name, writer)
  }
}

export function volumeWriters(ctx: EngineContext, name: string): Writers | null {
  const containers = ctx.registry
    .all()
    .filter((c) => mountsOf(c, name).length > 0)
    .sort((a, b) => a.record.createdMs - b.record.createdMs)
    .map(({ isActive, record: { hostConfig, config, isReplaceable } }) => ({
      labels: hostConfig.Mounts?.find((m) => m.Source === name && writersOf(m.VolumeOptions?.Labels))?.VolumeOptions
        ?.Labels,
      serviceId: (isReplaceable && config.Labels?.[SERVICE_LABEL]) || null,
      isActive,
    }))
  const { copies } = ctx.volumes
  return writersOnNode(
    containers,
    ctx.clusterVolumeLabels?.(name),
    (copies.get(name) ?? copies.groups.member(name))?.labels,
  )
}

const mountsOf = ({ record }: Container, name: string): Container['record']['mounts'] =>
  record.mounts.filter((mount) => mount.type === 'volume' && mount.name === name)
