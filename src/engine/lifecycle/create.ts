import { mkdir, rm } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { conflict, invalid, isKind, newHexId, shortId, writeSmallFiles } from '../../common/index.js'
import { SECRET_ENV_LABEL, usesSecretEnv } from '../../common/rules/secret-env.js'
import { cgroupSupport } from '../../host-check/index.js'
import { hostPlatform, type Image, type ImageConfig, parsePlatform } from '../../runtime/index.js'
import type { ContainerConfig, CreateContainerBody, HostConfig } from '../api-types.js'
import { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import { parseLink } from '../container/link-spec.js'
import { commandOf, mergeConfig } from '../container/merge-config.js'
import {
  copyMount,
  parseVolumesFrom,
  type RequestedMount,
  requestedMounts,
  withWritableSubmounts,
} from '../container/mount-spec.js'
import { generateName } from '../container/name-generator.js'
import { type ContainerRecord, sharedWith } from '../container/record.js'
import { dropUnsupportedLimits } from '../container/unsupported-limits.js'
import type { EngineContext } from '../context.js'
import type { ContainerService } from '../contract.js'
import { removeDockerFiles, updateDockerFiles } from '../files/dockerd-layout.js'
import { recursiveReadOnly } from '../mounts/recursive-read-only.js'
import { resolveInRoot } from '../mounts/resolve-in-root.js'
import { commitAnonymousVolumes, populateVolumes, resolveMounts } from '../mounts/volumes.js'
import { isUserDefined, requestedEndpoints } from '../network/endpoints.js'
import { UndoList } from '../rollback.js'
import { labelsFor } from '../security/label-options.js'
import { ineffectiveOptionWarnings, parseSecurity } from '../security/security-options.js'
import { lifecycleHost } from './host.js'
import { copyMigrated, migratedMounts } from './migrate.js'
import { checkConfig, checkName, HOST_NETWORK_AND_LINKS, withDefaults } from './validate.js'

/** The directory with the container's log and files. */
export const containerDir = (dataRoot: string, id: string): string => join(dataRoot, 'containers', id)

/** What a builder's container is based on before the first layer. */
const SCRATCH_IMAGE: Pick<Image, 'id'> & { config: Pick<ImageConfig, 'os' | 'architecture' | 'config'> } = {
  id: '',
  config: { ...hostPlatform(), config: {} },
}

/**
 * Creates a container: reserves its name, creates its writable layer and volumes, and writes its record last. The
 * record is the commit point: without it, the next daemon start removes the rest.
 */
export async function createContainer(
  ctx: EngineContext,
  body: CreateContainerBody,
  options: Parameters<ContainerService['create']>[1],
): Promise<{ readonly id: string; readonly warnings: readonly string[] }> {
  const { HostConfig, NetworkingConfig, ...userConfig } = body
  const reference = userConfig.Image ?? ''
  if (Object.keys(userConfig).length === 0)
    throw invalid('noConfig', 'config cannot be empty in order to create a container')
  if (reference === '' && !options.onNothing) {
    if (commandOf(userConfig).length === 0) throw invalid('noCommand', 'no command specified')
    throw invalid('noImage', 'no image specified: an image name or ID is required')
  }
  const name = options.name === '' ? null : checkName(options.name)
  const { inherited } = options
  if (usesSecretEnv(userConfig.Labels) && !options.secretEnv && !inherited)
    throw invalid(
      'badSecretEnv',
      `label ${SECRET_ENV_LABEL} works only for services: use shoal service create or shoal stack deploy, or replace the label with --env-file`,
    )
  // Another image may have the name by now.
  const platform = parsePlatform(options.platform ?? '')
  const image = options.onNothing
    ? SCRATCH_IMAGE
    : platform && !inherited
      ? await ctx.images.unpacked(reference, platform)
      : await ctx.images.get(inherited?.image ?? reference)
  await ctx.logPlugins.check(HostConfig?.LogConfig?.Type || ctx.options.logDriver)
  const id = inherited?.id ?? newHexId()
  if (inherited && ctx.registry.has(id)) throw conflict('containerExists', `container ${id} already exists`, { id })
  const host = withDefaults(HostConfig ?? {}, ctx.options, ctx.facts.cgroupVersion)
  const config = inherited ? { ...userConfig } : mergeConfig(userConfig, image.config.config)
  if (config.NetworkDisabled) host.NetworkMode = 'none'
  const warnings = checkConfig(config, host, ctx.options, inherited ? {} : userConfig)
  warnings.push(...dropUnsupportedLimits(host, cgroupSupport))
  const confined = { apparmor: ctx.apparmor.isEnabled, selinux: ctx.selinux.isEnabled }
  warnings.push(...ineffectiveOptionWarnings(parseSecurity(host), confined))
  const [path, ...args] = commandOf(config)
  if (path === undefined) throw invalid('noCommand', 'no command specified', { image: reference })
  setDefaultHostname(config, host, id)
  const endpoints = requestedEndpoints(ctx, id, config, host, NetworkingConfig)
  if (isUserDefined(host.NetworkMode!)) host.Links = null
  resolveNamespaceContainers(ctx, host)
  const labels = labelsFor(ctx, host)
  const wanted = inherited
    ? migratedMounts(config, host, inherited)
    : requestedMounts(config, host, volumesFromMounts(ctx, host))

  const undo = new UndoList(ctx.logger, { containerId: id })
  const finalName = name ?? generateName(ctx.rng, (n) => ctx.registry.isTaken(n))
  ctx.registry.reserve(finalName, id)
  ctx.registry.claim(image.id, id)
  undo.add('name', async () => ctx.registry.release(finalName, id))
  try {
    const dir = containerDir(ctx.options.dataRoot, id)
    undo.add('directory', () => rm(dir, { recursive: true, force: true }))
    undo.add('layer', () => ctx.snapshots.remove(id))
    const [prepared, created] = await Promise.allSettled([
      ctx.snapshots.prepare(id, options.onNothing ? null : image.id, { isSynced: !options.isReplaceable }),
      writeSmallFiles([{ folder: dir, mode: 0o710 }]),
    ])
    // Both have settled by now; otherwise the rollback could miss what one of them creates.
    if (prepared.status === 'rejected') throw prepared.reason
    if (created.status === 'rejected') throw created.reason
    const rootfs = prepared.value
    const { mounts, toPopulate } = await resolveMounts(
      ctx,
      id,
      options.hasWritableSubmounts ? wanted.map(withWritableSubmounts) : wanted,
      undo,
    )
    const isOwnDir = !inherited && userConfig.WorkingDir && config.WorkingDir !== image.config.config?.WorkingDir
    // The start cannot create it in a read-only volume, so that gets it with the image's files. Other empty volumes keep
    // their owners.
    const isCopied = toPopulate.some((m) => !m.rw && config.WorkingDir?.startsWith(`${m.destination}/`))
    if (isOwnDir && isCopied) await createWorkingDir(ctx, id, config.WorkingDir!)
    await populateVolumes(ctx, id, toPopulate)
    if (inherited) await copyMigrated(ctx, inherited, { upper: rootfs.upper, dir })
    if (isOwnDir && !isCopied) await createWorkingDir(ctx, id, config.WorkingDir!)
    const record: ContainerRecord = {
      version: 1,
      id,
      name: finalName,
      createdMs: inherited?.createdMs ?? ctx.clock.now(),
      image: image.id,
      imageReference: reference,
      path,
      args,
      config: { ...config, Image: reference },
      hostConfig: host,
      mounts,
      endpoints,
      networkMode: host.NetworkMode!,
      status: 'created',
      pid: 0,
      exitCode: 0,
      oomKilled: false,
      error: '',
      startedAtMs: 0,
      finishedAtMs: 0,
      restartCount: 0,
      hasBeenStartedBefore: false,
      hasBeenManuallyStopped: false,
      labels,
      ...(options.isReplaceable ? { isReplaceable: true } : {}),
      ...(options.secretEnv?.length ? { secretEnv: options.secretEnv } : {}),
      ...(options.secretFiles?.length ? { secretFiles: options.secretFiles } : {}),
      ...inherited?.state,
      ...(inherited?.state.hasBeenStartedBefore ? { status: 'exited' } : {}),
    }
    const container = new Container(record, rootfs, dir, (c) => lifecycleHost(ctx, c))
    undo.add('files for monitoring', () => removeDockerFiles(ctx.options.dataRoot, id))
    await Promise.all([ctx.store.put(record), updateDockerFiles(ctx, container)])
    await commitAnonymousVolumes(ctx, mounts)
    ctx.registry.add(container)
    ctx.registry.unclaim(id)
    containerEvent(ctx, container, 'create')
    return { id, warnings }
  } catch (caught) {
    ctx.registry.unclaim(id)
    await undo.run()
    throw caught
  }
}

/**
 * Creates the working directory before the first start, since files may be copied into it. Fails early if a file is in
 * its place.
 */
async function createWorkingDir(ctx: EngineContext, id: string, dir: string): Promise<void> {
  await ctx.snapshots.withMounted(id, async (root) => {
    const path = await resolveInRoot(root, dir)
    try {
      await mkdir(path, { recursive: true, mode: 0o755 })
    } catch (caught) {
      const { code } = caught as NodeJS.ErrnoException
      if (code !== 'EEXIST' && code !== 'ENOTDIR') throw caught
      throw invalid('notADirectory', `Cannot mkdir: ${dir} is not a directory`, { dir }, { cause: caught })
    }
  })
}

function setDefaultHostname(config: ContainerConfig, host: HostConfig, id: string): void {
  if (sharedWith(host.NetworkMode!) !== null) return
  // In the host's network, the container has the host's name.
  if (!config.Hostname) config.Hostname = host.NetworkMode === 'host' ? hostname() : shortId(id)
}

/** Replaces the names of containers whose namespaces are to be joined by their ids, since names may change. */
export function resolveNamespaceContainers(ctx: EngineContext, host: HostConfig): void {
  for (const field of ['NetworkMode', 'PidMode', 'IpcMode'] as const) {
    const mode = host[field] ?? ''
    if (!mode.startsWith('container:')) continue
    const reference = mode.slice('container:'.length)
    // For the network, the other container is looked up when this one starts, and may be made later.
    if (field === 'NetworkMode' && !ctx.registry.has(reference)) continue
    host[field] = `container:${notFoundAsInvalid(() => ctx.registry.find(reference)).id}`
  }
  for (const link of host.Links ?? []) {
    const { reference } = parseLink(link)
    const other = notFoundAsInvalid(() => ctx.registry.find(reference), `could not get container for ${reference}: `)
    if (other.record.networkMode === 'host') throw invalid('linkToHost', HOST_NETWORK_AND_LINKS, { link })
  }
}

/** Converts a missing container to an invalid parameter, since on "not found" the Docker CLI would pull the image. */
function notFoundAsInvalid<T>(find: () => T, prefix = ''): T {
  try {
    return find()
  } catch (caught) {
    if (isKind(caught, 'notFound')) throw invalid('noSuchContainer', `${prefix}${(caught as Error).message}`)
    throw caught
  }
}

/** The mounts that `--volumes-from` brings: those of the other containers, without their tmpfs. */
export function volumesFromMounts(ctx: EngineContext, host: HostConfig): RequestedMount[] {
  return (host.VolumesFrom ?? []).flatMap((text) => {
    const { container, rw } = parseVolumesFrom(text)
    const { record } = notFoundAsInvalid(() => ctx.registry.find(container))
    return record.mounts
      .filter((m) => m.type !== 'tmpfs')
      .map(
        (m): RequestedMount => ({
          ...copyMount(m),
          rw: rw === null ? m.rw : rw && m.rw,
          propagation: m.propagation,
          recursive: m.recursive,
          recursiveReadOnly: recursiveReadOnly(record, m),
          ...(m.image ? { source: m.image.id } : {}),
          driver: m.driver,
          subpath: m.subpath,
        }),
      )
  })
}
