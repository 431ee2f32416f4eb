// Contexts of `swarm create`, which list the SSH addresses of a swarm's managers for a failover.
import { type ContextMeta, hasContext, readContext, writeContext } from './store.js'

/** The context of this name, if `swarm create` has saved it for this swarm. */
export function swarmContext(name: string, swarmId: string | undefined): ContextMeta | null {
  const meta = swarmId && hasContext(name) ? readContext(name) : null
  return meta?.Metadata?.ShoalSwarmID === swarmId ? meta : null
}

/** Adds a manager. It becomes the context's own host with `isEndpoint`, or if the context was not this swarm's. */
export function saveManager(name: string, o: { swarmId: string; url: string; isEndpoint?: boolean }): void {
  const old = swarmContext(name, o.swarmId)
  const ShoalManagers = [...new Set([...(old?.Metadata.ShoalManagers ?? []), o.url])]
  writeContext({
    Name: name,
    Metadata: { Description: 'Shoal swarm', ...old?.Metadata, ShoalSwarmID: o.swarmId, ShoalManagers },
    Endpoints: old && !o.isEndpoint ? old.Endpoints : { docker: { Host: o.url, SkipTLSVerify: false } },
  })
}
