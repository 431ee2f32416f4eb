import { type ServiceSpec, type StackQuota, StepState } from '#proto'
import { forbidden } from '../../common/index.js'
import { someLines } from '../../common/list-of.js'
import { printable } from '../../common/printable.js'
import { QUOTA_RESOURCES } from '../../common/rules/quota.js'
import { binarySize } from '../../common/size.js'
import { isDeploying, specName, stackOf } from '../objects/index.js'
import { VolumeOwners } from '../stack-policy/index.js'
import type { ReadView } from '../store/index.js'
import { hasNoAllowedNode, quotaConstraintsOf, quotasOf } from './nodes.js'
import { storedSpecs, type Usage, usageOf } from './usage.js'

/** How many reasons a message lists. */
const LISTED_MAX = 20
/** How many unused volumes it names. */
const UNUSED_LISTED_MAX = 5

/** The creation, update or removal of a service. */
export interface SpecChange {
  readonly from: ServiceSpec | null
  readonly to: ServiceSpec | null
}

/**
 * Checks the result of changes to one stack, whether the view has them already or not. Usage that does not grow is
 * accepted, so a stack above its quota can be updated and scaled down.
 *
 * @param isDeployment the changes supersede the stack's deployment in progress
 * @param convertsData the deployment gives a project's existing data its size
 * @throws forbidden `quotaExceeded`
 */
export function checkQuotas(
  view: ReadView,
  changes: readonly SpecChange[],
  { isDeployment = false, convertsData = false } = {},
): void {
  const written = changes.flatMap(({ to }) => to ?? [])
  const quotas = quotasOf(view, written[0] ?? null)
  if (quotas.length === 0) return
  const stack = stackOf(written[0])
  const names = new Set(changes.map(({ from, to }) => specName(to ?? from)))
  const others = [
    ...storedSpecs(view).filter((spec) => !names.has(specName(spec))),
    ...plannedSpecs(view).filter((spec) => !isDeployment || stackOf(spec) !== stack),
  ]
  const specs = { before: [...others, ...changes.flatMap(({ from }) => from ?? [])], after: [...others, ...written] }
  const reasons = [
    ...new Set([
      ...quotas.flatMap((quota) => excessOf(view, quota, { stack, convertsData }, specs)),
      ...changes.flatMap((change) => missingNode(view, change)),
    ]),
  ]
  if (reasons.length === 0) return
  const lines = [
    `stack ${stack} would exceed its quota:`,
    ...someLines(reasons, LISTED_MAX).map((reason) => `  ${reason}`),
    'Change the services, or ask an admin to change the quota with `shoal stack quota set`.',
  ]
  throw forbidden('quotaExceeded', lines.map((line) => printable(line, 500)).join('\n'))
}

/** Returns the specs that deployments in progress have been admitted with, and have not written yet. */
function plannedSpecs(view: ReadView): ServiceSpec[] {
  const running = view.list('deployment').filter(isDeploying)
  if (running.length === 0) return []
  return view
    .list('deploymentStep')
    .filter(({ id, state }) => state === StepState.STEP_PENDING && running.some((d) => id.startsWith(`${d.id}/`)))
    .flatMap((step) => step.spec ?? [])
}

function excessOf(
  view: ReadView,
  quota: StackQuota,
  { stack, convertsData }: { readonly stack: string; readonly convertsData: boolean },
  specs: Record<'before' | 'after', readonly ServiceSpec[]>,
): string[] {
  const stacks = quota.isShared ? quota.id : stack
  const origin = quota.id === stack ? '' : ` for ${quota.isShared ? 'all stacks' : 'each stack'} of ${quota.id}`
  return QUOTA_RESOURCES.flatMap((resource) => {
    const { key, name, format } = resource
    const limit = quota.limits?.[key] ?? null
    if (limit === null) return []
    const before = usageOf(view, stacks, specs.before, resource)
    const after = usageOf(view, stacks, specs.after, resource)
    const state = `${name}: the limit is ${format(limit)}${origin}, the usage is ${format(before.amount)}`
    return [
      ...(after.amount > Math.max(limit, before.amount)
        ? [`${state} and would be ${format(after.amount)}${reclaimable(view, stack, after)}`]
        : []),
      ...[...after.unlimited].flatMap(([text, count]) =>
        count > (before.unlimited.get(text) ?? 0) && !(convertsData && after.convertible?.includes(text))
          ? `${state}, and ${text}`
          : [],
      ),
    ]
  })
}

/** Names the data that counts against a quota of volumes and could be removed. A shared quota also has other stacks' volumes. */
function reclaimable(view: ReadView, stack: string, { retiredBytes, unusedVolumes = [] }: Usage): string {
  const owners = new VolumeOwners(view)
  const unused = unusedVolumes.filter((name) => owners.belongsTo(name, stack)).slice(0, UNUSED_LISTED_MAX)
  return [
    retiredBytes ? `; \`shoal volume prune --retired\` frees up to ${binarySize(retiredBytes)}` : '',
    unused.length > 0
      ? `; volumes without a service count until \`shoal volume rm --cluster\`: ${unused.join(', ')}`
      : '',
  ].join('')
}

function missingNode(view: ReadView, { from, to }: SpecChange): string[] {
  if (!to || !hasNoAllowedNode(view, to) || (from && hasNoAllowedNode(view, from))) return []
  return [`nodes: service ${specName(to)} can run on no node with ${quotaConstraintsOf(view, to).join(', ')}`]
}
