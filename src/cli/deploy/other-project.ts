// Keeps a project from replacing the stack of another one with the same name (docs/reference/project-record.md, "Another project").
import type { ProjectRecordJson } from '../../common/api/project.js'
import { labelClaims } from '../../common/rules/domain-claims.js'
import type { Labels } from '../../common/rules/labels.js'
import type { ServiceSpec } from '../../compose/stack/index.js'
import { Exit } from '../command.js'
import { nameList } from '../polling.js'
import type { PlannedStack } from '../stack/deploy.js'
import { type LocalCheckout, sharesHistory } from './local-checkout.js'

const OWN_NAME = 'a name of its own, with "name:" in its Compose file or with -p'

/** @throws Exit if the stack was deployed from another repository */
export function checkRepository(checkout: LocalCheckout, record: ProjectRecordJson | null): void {
  if (!record || sharesHistory(checkout, record) !== false) return
  throw new Exit(
    1,
    `stack ${record.Name} was deployed from another repository, which shares no commit with this one: give this project ${OWN_NAME}. To replace that stack's services, and give them its data, add --allow-stale`,
  )
}

/** @throws Exit if another checkout than the last would replace all domains of the stack, or remove them with an unknown history */
export function checkDomains(
  checkout: LocalCheckout,
  { project, existing, plan }: PlannedStack,
  { record, prunes }: { readonly record: ProjectRecordJson | null; readonly prunes: boolean },
): void {
  if (checkout.role !== 'other') return
  const replaced = new Set([
    ...plan.services.map(({ spec }) => spec.Name),
    ...(prunes ? plan.orphans : []).map(({ Spec }) => Spec.Name),
  ])
  const deployed = existing.services.map(({ Spec }) => Spec)
  const before = domainsOf(deployed)
  const after = domainsOf([
    ...plan.services.map(({ spec }) => spec),
    ...deployed.filter(({ Name }) => !replaced.has(Name)),
  ])
  if (before.size === 0 || !before.isDisjointFrom(after)) return
  if (after.size === 0 && (!record?.Manifest.GitCommit || sharesHistory(checkout, record))) return
  const change = after.size > 0 ? `replace that with ${nameList([...after])}` : 'leave it without a domain'
  throw new Exit(
    1,
    `another checkout has deployed stack ${project.name} with ${nameList([...before])}, and this one would ${change}: if this is another project, give it ${OWN_NAME}. To change the stack's domains, add --allow-stale`,
  )
}

function domainsOf(specs: readonly ServiceSpec[]): Set<string> {
  const labels = specs.map((spec) => ({ ...(spec.TaskTemplate.ContainerSpec.Labels as Labels), ...spec.Labels }))
  return new Set(labels.flatMap(labelClaims).map(({ name }) => name))
}
