// Contexts of `swarm create`, which list the SSH addresses of a swarm's managers for a failover.
import { spawnSync } from 'node:child_process'
import { withoutSocket } from '../ssh-address.js'
import { type ContextMeta, hasContext, readContext, writeContext } from './store.js'

/** The context of this name, if `swarm create` has saved it for this swarm. */
export function swarmContext(name: string, swarmId: string | undefined): ContextMeta | null {
  const meta = swarmId && hasContext(name) ? readContext(name) : null
  return meta?.Metadata?.ShoalSwarmID === swarmId ? meta : null
}

/**
 * Adds a manager. It becomes the context's own host with `isEndpoint`, or if the context was not this swarm's. With
 * `isOnlyManager`, it replaces all hosts that the context had.
 */
export function saveManager(
  name: string,
  o: { swarmId: string; url: string; isEndpoint?: boolean; isOnlyManager?: boolean },
): void {
  const old = o.isOnlyManager ? null : swarmContext(name, o.swarmId)
  const isSameHost = (url = ''): boolean => withoutSocket(url) === withoutSocket(o.url)
  const known = (old?.Metadata.ShoalManagers ?? []).map((url) => (isSameHost(url) ? o.url : url))
  const ShoalManagers = [...new Set([...known, o.url])]
  const isEndpoint = o.isEndpoint || isSameHost(old?.Endpoints.docker?.Host)
  writeContext({
    Name: name,
    Metadata: { Description: 'Shoal swarm', ...old?.Metadata, ShoalSwarmID: o.swarmId, ShoalManagers },
    Endpoints: old && !isEndpoint ? old.Endpoints : { docker: { Host: o.url, SkipTLSVerify: false } },
  })
}

/** Whether a context may have a socket's path in its ssh:// URL. docker refuses that before version 24. */
export function dockerAcceptsSocketPath(): boolean {
  const { stdout } = spawnSync('docker', ['--version'], { encoding: 'utf8' })
  const major = /^Docker version (\d+)/.exec(stdout ?? '')?.[1]
  return major === undefined || Number(major) >= 24
}
