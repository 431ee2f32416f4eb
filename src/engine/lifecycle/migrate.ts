import { copyFileInto, copyTree } from '../../runtime/index.js'
import type { ContainerConfig, CreateContainerBody, HostConfig } from '../api-types.js'
import { copyMount, type RequestedMount, requestedMounts } from '../container/mount-spec.js'
import type { EngineContext } from '../context.js'
import type { MigratedContainer } from '../contract.js'
import { parseSecurity } from '../security/security-options.js'
import { checkConfig, withDefaults } from './validate.js'

/**
 * The container keeps its mounts even if the containers of its `--volumes-from` are gone. Its volumes hold user data by
 * now, even if empty, so they are not populated from the image.
 */
export function migratedMounts(
  config: ContainerConfig,
  host: HostConfig,
  { mounts }: MigratedContainer,
): readonly RequestedMount[] {
  const had = mounts.map(copyMount)
  return requestedMounts(config, host, had).map((m) => ({
    ...m,
    copy: false,
    source: m.source || (had.find((h) => h.type === m.type && h.destination === m.destination)?.source ?? ''),
  }))
}

/** Copies the writable layer and the logs. */
export async function copyMigrated(
  ctx: EngineContext,
  from: MigratedContainer,
  to: { readonly upper: string; readonly dir: string },
): Promise<void> {
  const o = { clock: ctx.clock, ...(from.signal ? { signal: from.signal } : {}) }
  for (const log of from.logs) await copyFileInto(log, to.dir, o)
  await copyTree(from.layer, to.upper, { ...o, ...(from.onBytes ? { onBytes: from.onBytes } : {}) })
}

/** @throws for what cannot work here */
export async function checkMigrated(
  ctx: EngineContext,
  { HostConfig, NetworkingConfig: _, ...config }: CreateContainerBody,
): Promise<void> {
  const host = withDefaults(HostConfig ?? {}, ctx.options, ctx.facts.cgroupVersion)
  // The user's settings cannot be distinguished from the other engine's defaults, so only unsupported ones are
  // rejected.
  checkConfig(config, host, ctx.options, {})
  parseSecurity(host)
  await ctx.logPlugins.check(host.LogConfig?.Type)
}
