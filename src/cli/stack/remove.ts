import type { ClusterVolumeJson } from '../../common/api/cluster-volume.js'
import { printable } from '../../common/printable.js'
import { isStackPattern } from '../../common/rules/stack-pattern.js'
import { nearest } from '../../common/suggest.js'
import { STACK } from '../../compose/stack/index.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { fetchEnv } from '../compose/stored-env.js'
import { pollerFor } from '../polling.js'
import { canConfirmDeletion, confirmDeletion, homedVolumes } from '../volume/confirm-deletion.js'
import { cancelDeployment } from './cancel.js'
import { stackPath } from './history.js'
import { requireVisible } from './permissions.js'
import { stackFilter } from './queries.js'
import { fetchCopy, removeCopy } from './remove-copy.js'
import { waitForRemovedTasks } from './removed-tasks.js'
import { remove } from './retry.js'
import type { Stored } from './secrets-configs.js'

interface Labelled {
  readonly Id: string
  readonly Name: string
  readonly Labels: Readonly<Record<string, string>> | null
}

/** The services, secrets, configs and networks of stacks. */
const listResources = (api: Api, query: { readonly filters: Record<string, string[]> | undefined }) =>
  Promise.all([
    api.get<Stored[]>('/services', query),
    api.get<Stored[]>('/secrets', query),
    api.get<Stored[]>('/configs', query),
    api.get<Labelled[]>('/networks', query),
  ])

export interface RemoveFlags {
  readonly detach?: boolean
  readonly volumes?: boolean
  readonly yes?: boolean
}

/** Removes everything that has a stack's label, and waits until its tasks on the nodes that are up have ended. */
export async function removeStacks(
  cli: Cli,
  stacks: readonly string[],
  { detach: isDetached, volumes, yes }: RemoveFlags,
): Promise<void> {
  if (isDetached && volumes) throw new Exit(1, '--volumes has to wait for the tasks to stop: omit --detach')
  const pattern = volumes && stacks.find(isStackPattern)
  if (pattern) throw new Exit(1, `invalid stack name ${JSON.stringify(pattern)}: name each stack to remove`)
  const api = await cli.api()
  if (volumes && !yes && canConfirmDeletion()) await confirmDeletion(cli, api, await volumesOfStacks(api, stacks))
  const failures: string[] = []
  for (const stack of stacks) {
    const isCopy = volumes && (await removeCopy(cli, api, stack).catch((e: Error) => failures.push(e.message)))
    if (isCopy) continue
    await noteStoredEnv(cli, api, stack)
    await cancelDeployment(api, stack).catch((e: Error & { status?: number }) => {
      // The removals report a lack of rights, and also end a deployment.
      if (e.status !== 403 && e.status !== 404) throw e
    })
    const query = { filters: stackFilter(stack) }
    const [services, secrets, configs, networks] = await listResources(api, query)
    if (services.length + secrets.length + configs.length + networks.length === 0) {
      await requireVisible(api, stack).then(
        async () => {
          if (volumes && (await removeVolumes(cli, api, stack, failures))) return
          // As in Docker, this is no failure.
          cli.err(`Nothing found in stack: ${stack}\n`)
          const others = await stackRows(cli).catch(() => [])
          const similar = nearest(
            stack,
            others.map(({ Name }) => Name).filter((name) => !stacks.includes(name)),
          )
          if (similar) cli.err(`A stack with a similar name exists: ${printable(similar)}\n`)
        },
        (e: Error) => failures.push(e.message),
      )
      continue
    }
    const removeResource = async (kind: string, name: string, id: string): Promise<void> => {
      cli.out(`Removing ${kind} ${name}\n`)
      const onWait = (why: string): void => cli.err(`waiting to remove ${kind} ${name}: ${why}\n`)
      const removed = isDetached ? api.delete(`/${kind}s/${id}`) : remove(api, `/${kind}s/${id}`, onWait)
      await removed.catch((e: Error) => failures.push(`${kind} ${name}: ${e.message}`))
    }
    const byName = (a: Stored, b: Stored): number => (a.Spec.Name < b.Spec.Name ? -1 : 1)
    await Promise.all(services.sort(byName).map((s) => removeResource('service', s.Spec.Name, s.ID)))
    await Promise.all([
      ...secrets.map((s) => removeResource('secret', s.Spec.Name, s.ID)),
      ...configs.map((s) => removeResource('config', s.Spec.Name, s.ID)),
      ...networks.map((n) => removeResource('network', n.Name, n.Id)),
    ])
    const warning = isDetached ? '' : await waitForRemovedTasks(pollerFor(api, cli), stack)
    if (warning) cli.err(`WARNING: ${warning}\n`)
    if (volumes) await removeVolumes(cli, api, stack, failures)
  }
  if (failures.length > 0) throw new Exit(1, failures.join('\n'))
}

/** Says that the stored variables stay. The data and its backups may be of no use without their passwords and keys. */
async function noteStoredEnv(cli: Cli, api: Api, stack: string): Promise<void> {
  // The removals report a lack of rights.
  const env = await fetchEnv(api, stack).catch(() => null)
  if (env?.Version)
    cli.err(`Keeping the stored variables of stack ${stack}. To remove them: shoal env unset --all -p ${stack}\n`)
}

/** Returns the volumes with a home that --volumes deletes, without those of copies. */
async function volumesOfStacks(api: Api, stacks: readonly string[]): Promise<ClusterVolumeJson[]> {
  const originals: string[] = []
  for (const stack of stacks) if (!(await fetchCopy(api, stack))) originals.push(stack)
  return (await homedVolumes(api)).filter(({ Labels }) => originals.includes(Labels?.[STACK.namespace] ?? ''))
}

/** Adds its errors to `failures`. Returns false if the stack has no volumes. */
async function removeVolumes(cli: Cli, api: Api, stack: string, failures: string[]): Promise<boolean> {
  const {
    Removed,
    Errors,
    Warnings = [],
  } = await api
    .delete<{ Removed: string[]; Errors: string[]; Warnings?: string[] }>(`${stackPath(stack)}/volumes`)
    .catch((e: Error) => {
      return { Removed: [], Errors: [`failed to remove the volumes of stack ${stack}: ${e.message}`], Warnings: [] }
    })
  for (const name of Removed) cli.out(`Removing volume ${name}\n`)
  for (const warning of Warnings) cli.err(`WARNING: ${warning}\n`)
  failures.push(...Errors)
  return Removed.length + Errors.length + Warnings.length > 0
}

/** The stacks with the number of their services. It is 0 if only networks, secrets or configs are left. */
export async function stackRows(cli: Cli): Promise<{ Name: string; Services: number }[]> {
  const api = await cli.api()
  const [services, secrets, configs, networks] = await listResources(api, { filters: { label: [STACK.namespace] } })
  const counts = new Map<string, number>()
  const count = (labels: Stored['Spec']['Labels'], by: number): void => {
    const name = labels?.[STACK.namespace]
    if (name) counts.set(name, (counts.get(name) ?? 0) + by)
  }
  for (const s of services) count(s.Spec.Labels, 1)
  for (const f of [...secrets, ...configs]) count(f.Spec.Labels, 0)
  for (const n of networks) count(n.Labels, 0)
  return [...counts].sort(([a], [b]) => (a < b ? -1 : 1)).map(([Name, Services]) => ({ Name, Services }))
}
