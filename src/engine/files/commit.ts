import { SECRET_ENV_LABEL } from '../../common/rules/secret-env.js'
import type { ImageConfig } from '../../runtime/index.js'
import { applyChanges, type Digest } from '../../runtime/index.js'
import type { ContainerConfig } from '../api-types.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import { mergeConfig } from '../container/merge-config.js'
import type { EngineContext } from '../context.js'
import type { ContainerService } from '../contract.js'
import { isExitedError } from '../exec/exec.js'

/** Creates an image from a container's writable layer. With `pause`, a running container is paused meanwhile. */
export async function commitContainer(
  ctx: EngineContext,
  container: Container,
  options: Parameters<ContainerService['commit']>[1],
): Promise<Digest> {
  return container.lifecycle.locked(async () => {
    const { record, live } = container
    // The image has none of the task's secrets.
    const { [SECRET_ENV_LABEL]: _, ...Labels } = record.config.Labels ?? {}
    const own = imageConfig(record.secretEnv ? { ...record.config, Labels } : record.config)
    const config = applyChanges(options.config ? imageConfig(mergeConfig(options.config, own)) : own, options.changes)
    const pauses = options.pause && live !== null && record.status === 'running'
    if (pauses) {
      await ignoreExited(live.pause())
      containerEvent(ctx, container, 'pause')
    }
    try {
      const image = await ctx.images.commit({
        container: container.id,
        image: record.image,
        config,
        containerConfig: { ...record.config },
        command: [record.config.Cmd ?? []].flat().join(' '),
        ...(options.reference ? { reference: options.reference } : {}),
        ...(options.comment ? { comment: options.comment } : {}),
        ...(options.author ? { author: options.author } : {}),
      })
      containerEvent(ctx, container, 'commit', {
        comment: options.comment ?? '',
        imageID: image.id,
        imageRef: options.reference ?? '',
      })
      return image.id
    } finally {
      if (pauses) {
        await ignoreExited(live.resume())
        containerEvent(ctx, container, 'unpause')
      }
    }
  })
}

/** Ignores the error if the container has just exited: its files no longer change. */
const ignoreExited = (request: Promise<void>): Promise<void> =>
  request.catch((caught: unknown) => {
    if (!isExitedError(caught)) throw caught
  })

/** The part of a container's configuration that belongs to an image. */
function imageConfig(config: ContainerConfig): NonNullable<ImageConfig['config']> {
  const list = (v: string[] | string | null | undefined): string[] | null =>
    v == null ? null : typeof v === 'string' ? [v] : v
  const health = config.Healthcheck
  return {
    User: config.User ?? '',
    ...(config.ExposedPorts ? { ExposedPorts: config.ExposedPorts } : {}),
    Env: config.Env ?? [],
    Entrypoint: list(config.Entrypoint),
    Cmd: list(config.Cmd),
    ...(config.Volumes ? { Volumes: config.Volumes } : {}),
    WorkingDir: config.WorkingDir ?? '',
    Labels: config.Labels ?? {},
    ...(config.StopSignal ? { StopSignal: config.StopSignal } : {}),
    ...(config.Shell ? { Shell: config.Shell } : {}),
    ...(config.OnBuild ? { OnBuild: config.OnBuild } : {}),
    ...(health ? { Healthcheck: { ...health, Test: health.Test ?? undefined } } : {}),
  } as NonNullable<ImageConfig['config']>
}
