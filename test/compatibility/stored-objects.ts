// What a cluster stores and runs, for a comparison before and after an upgrade.
import assert from 'node:assert/strict'
import type { Cluster } from './cluster.js'

/** The lists of stored objects, and the fields of their items that an upgrade must keep. */
const STORED: Readonly<Record<string, readonly string[]>> = {
  '/swarm': ['ID', 'CreatedAt', 'Spec', 'JoinTokens', 'TLSInfo'],
  '/nodes': ['ID', 'CreatedAt', 'Spec'],
  '/services': ['ID', 'CreatedAt', 'Spec', 'PreviousSpec', 'Endpoint', 'JobStatus', 'Autoscale'],
  '/tasks': ['ID', 'NodeID', 'Spec', 'DesiredState', 'NetworksAttachments'],
  '/networks?filters={"scope":["swarm"]}': ['Id', 'Name', 'IPAM', 'Options', 'Labels', 'Attachable'],
  '/secrets': ['ID', 'Spec'],
  '/configs': ['ID', 'Spec'],
  '/shoal/volumes': ['Name', 'Labels', 'Home', 'Generation', 'Services', 'LastBackup'],
  '/shoal/backups/targets': ['Name', 'Location', 'ReadOnly'],
  '/shoal/backups': ['Backups'],
  '/shoal/backups/runs': ['Volume', 'Schedule', 'Next', 'Runs'],
  '/shoal/gateway': ['Enabled', 'Spec', 'InternalCA'],
  '/shoal/domains': ['Name', 'Routes', 'Certificate'],
  '/shoal/alerts': ['Name', 'Format', 'WebhookHost'],
  '/shoal/registries': ['Registry', 'Username'],
  '/shoal/stacks/shop/revisions': ['Revision', 'CreatedAt', 'Description', 'Services'],
}

type Json = Record<string, unknown>

export async function storedObjects(c: Cluster): Promise<Json> {
  const state: Json = {}
  for (const [path, fields] of Object.entries(STORED)) {
    const body = await c.get<Json>(path)
    const items = [path === '/shoal/volumes' ? body.Volumes : body].flat() as Json[]
    for (const field of fields)
      assert(
        items.some((item) => field in item),
        `${path} has no ${field}: ${JSON.stringify(items[0])}`,
      )
    for (const item of items) state[`${path} ${item[fields[0]!]}`] = Object.fromEntries(fields.map((f) => [f, item[f]]))
  }
  // An upgrade note has its new format. It follows from `TrustRoot`.
  for (const item of Object.values(state) as Json[]) delete (item.TLSInfo as Json | undefined)?.CertIssuerSubject
  return state
}

/** The values of `before` that `after` has lost or changed. A release may add fields. */
export function differences(before: unknown, after: unknown, path = ''): string[] {
  if (typeof before !== 'object' || before === null || typeof after !== 'object' || after === null)
    return before === undefined || before === after
      ? []
      : [`${path}: ${JSON.stringify(before)} is now ${JSON.stringify(after)}`]
  return Object.entries(before).flatMap(([key, value]) => differences(value, (after as Json)[key], `${path} ${key}`))
}

/** The running containers of all hosts, with their processes. */
export async function containers(c: Cluster): Promise<string[]> {
  const found: string[] = []
  for (const host of c.hosts)
    for (const { Id } of await c.get<{ Id: string }[]>('/containers/json', host)) {
      const { Name, State } = await c.get<{ Name: string; State: Json }>(`/containers/${Id}/json`, host)
      found.push(`${host.name} ${Name} pid ${State.Pid} since ${State.StartedAt}`)
    }
  return found.sort()
}
