import { printable } from '../../common/printable.js'
import { planRollback, type RollbackPlan, type Service, serviceText } from '../../compose/stack/index.js'
import { type Api, ApiError } from '../api.js'
import { Exit } from '../command.js'
import type { Context } from '../compose/context.js'
import type { Progress } from '../compose/progress.js'
import { Poller } from '../polling.js'
import { deployServices, removeService } from './deploy.js'
import { asOneRevision, fetchRevisions, type Revision, stackPath } from './history.js'
import { authHeader } from './images.js'
import { changedSpecs, checkPermissions } from './permissions.js'
import { checkReplacements } from './preflight.js'
import { StackWatcher, stackFilter, tasksOf } from './watch.js'

/** The networks that every host has. Services refer to them by name. */
const PREDEFINED_NETWORKS = ['host', 'bridge', 'none']

/** The flags of `stack rollback`. */
export interface RollbackFlags {
  readonly detach?: boolean
  readonly dryRun?: boolean
  readonly waitTimeout?: number
  readonly withRegistryAuth?: boolean
}

/** Returns a stack's services to a revision, by default the one before the last. That makes a new revision. */
export async function restoreRevision(
  context: Context,
  { stack, number }: { readonly stack: string; readonly number: string | undefined },
  f: RollbackFlags,
  progress: Progress,
): Promise<void> {
  const api = await context.api()
  const revision = chooseRevision(stack, await fetchRevisions(api, stack), number)
  const [services, tasks] = await Promise.all([
    api.get<Service[]>('/services', { filters: stackFilter(stack) }),
    tasksOf(api, stack),
  ])
  const plan = planRollback(services, revision.Services)
  await checkPermissions(api, stack, { Services: changedSpecs(plan.services) })
  await checkReferences(api, plan, revision)
  await checkReplacements(api, stack, plan.services, plan.orphans)
  await checkImages(api, stack, plan, f)
  if (f.dryRun) return context.cli.out(planText(plan))

  for (const name of plan.skipped) progress.report(`Service ${name}`, 'Skipped: jobs are not run again')
  if (plan.services.length + plan.orphans.length === 0)
    return context.warn(`nothing to roll back: the services of ${stack} are those of revision ${revision.Revision}`)
  const poller = new Poller(api, context.warn)
  const watch = new StackWatcher(poller, stack, (f.waitTimeout ?? Number.POSITIVE_INFINITY) * 1000, { services, tasks })
  await asOneRevision(api, stack, `rollback to ${revision.Revision}`, async () => {
    // These go first, since they may have ports that the revision gives to other services.
    await Promise.all(plan.orphans.map((s) => removeService(api, s, progress, [])))
    // A revision has no `depends_on`, so all services are updated at once.
    const p = { services: {} }
    await deployServices({ api, p, watch, progress, undos: [], flags: f, warn: context.warn }, plan.services)
  })
}

function chooseRevision(stack: string, revisions: readonly Revision[], number: string | undefined): Revision {
  const found = number === undefined ? revisions.at(-2) : revisions.find((r) => String(r.Revision) === number)
  if (found) return found
  if (number === undefined) throw new Exit(1, `stack ${stack} has no earlier revision`)
  const known = revisions.map((r) => r.Revision).join(', ')
  throw new Exit(1, `stack ${stack} has no revision ${JSON.stringify(number)}; its revisions are ${known}`)
}

/** Refuses a rollback before its first change if a secret, config or network that it needs was removed. */
async function checkReferences(api: Api, plan: RollbackPlan, revision: Revision): Promise<void> {
  const needed = new Map<string, string>()
  for (const { spec } of plan.services) {
    const { ContainerSpec, Networks = [] } = spec.TaskTemplate
    for (const r of (ContainerSpec.Secrets ?? []) as { SecretID: string; SecretName: string }[])
      needed.set(`/secrets/${r.SecretID}`, `secret ${r.SecretName}`)
    for (const r of (ContainerSpec.Configs ?? []) as { ConfigID: string; ConfigName: string }[])
      needed.set(`/configs/${r.ConfigID}`, `config ${r.ConfigName}`)
    for (const { Target } of [...Networks, ...((spec.Networks ?? []) as typeof Networks)])
      if (!PREDEFINED_NETWORKS.includes(Target)) needed.set(`/networks/${Target}`, `network ${Target} of ${spec.Name}`)
  }
  const missing = await Promise.all(
    [...needed].map(([path, what]) =>
      api.get(path).then(
        () => [],
        (e: unknown) => {
          if (e instanceof ApiError && e.status === 404) return [what]
          throw e
        },
      ),
    ),
  )
  const names = missing.flat().join(', ')
  if (names)
    throw new Exit(
      1,
      `cannot roll back to revision ${revision.Revision}, which needs what has been removed since: ${names}. Nothing was changed; deploy the earlier file instead`,
    )
}

/** Refuses a rollback before it stops any task if it needs an image that neither a node nor a registry has. */
export async function checkImages(
  api: Pick<Api, 'get'>,
  stack: string,
  plan: RollbackPlan,
  { withRegistryAuth = false }: RollbackFlags,
): Promise<void> {
  const check = async ({ spec, old }: RollbackPlan['services'][number]): Promise<string[]> => {
    const reference = spec.TaskTemplate.ContainerSpec.Image
    if (reference === old?.Spec.TaskTemplate.ContainerSpec.Image) return []
    try {
      const path = `${stackPath(stack)}/image`
      const { Error: why } = await api.get<{ Error: string }>(path, { reference }, authHeader(spec, withRegistryAuth))
      return why ? [printable(`service ${spec.Name}: no node has ${reference}, and it cannot be pulled: ${why}`)] : []
    } catch (e) {
      // Older versions do not have this route.
      if (e instanceof ApiError && e.status === 404) return []
      throw e
    }
  }
  const errors = (await Promise.all(plan.services.map(check))).flat()
  const remedy = 'Nothing was changed; build or load the image again, and deploy the earlier file'
  if (errors.length > 0) throw new Exit(1, [...errors, remedy].join('\n'))
}

const planText = ({ services, orphans, skipped }: RollbackPlan): string =>
  [
    ...orphans.map((s) => `Service ${s.Spec.Name}  Remove`),
    ...services.map(serviceText),
    ...skipped.map((name) => `Service ${name}  Skip: jobs are not run again`),
  ]
    .map((line) => `DRY-RUN MODE -  ${printable(line)}\n`)
    .join('')
