// The phase of a deployment that waits until gateways serve its new domains, before it closes the ports that they replace.
import { type DeploymentStep, PhaseState, type PortConfig, PortProtocol, type ServiceSpec, StepAction } from '#proto'
import { labelClaims } from '../../../common/rules/domain-claims.js'
import { isLoopback } from '../../../common/rules/open-ports.js'
import { isServing, selectedNodes } from '../../gateway/gateway-nodes.js'
import { summarizeDomain } from '../../gateway/summaries.js'
import { clusterMs, usesGateway } from '../../objects/index.js'
import { phaseNamed } from '../../project-policy/index.js'
import { stepsOf } from '../stacks/steps.js'
import type { PhaseContext, PhaseStep } from './phase-contract.js'

/** How long a new domain may take to get its certificate and reach the gateways, in ms. */
const TIMEOUT_MS = 5 * 60_000

const openPortsOf = (spec: ServiceSpec | null): PortConfig[] =>
  (spec?.endpoint?.ports ?? []).filter(({ protocol, hostIp }) => protocol === PortProtocol.TCP && !isLoopback(hostIp))

/** Returns the first domains of deployed services that also lose an open port. */
export function replacingDomains(steps: readonly DeploymentStep[]): string[] {
  const names = steps.flatMap(({ action, spec, previousSpec }) => {
    if (action !== StepAction.STEP_UPDATE || usesGateway({ spec: previousSpec })) return []
    const kept = openPortsOf(spec).map(({ targetPort }) => targetPort)
    if (openPortsOf(previousSpec).every(({ targetPort }) => kept.includes(targetPort))) return []
    // A redirect replaces no port.
    const claims = labelClaims({ ...spec?.task?.container?.labels, ...spec?.annotations?.labels })
    return claims.filter(({ isRedirect }) => !isRedirect).map(({ name }) => name)
  })
  return [...new Set(names)]
}

/** Waits for the domains, whose routes the gateways get from the start of this phase (`gateway/announced-routes.ts`). */
export function advanceDomains({ tx, deployment }: PhaseContext): PhaseStep {
  const gateways = selectedNodes(tx).filter((node) => isServing(tx, node))
  const isLate = clusterMs(tx.now) - clusterMs(phaseNamed(deployment, 'domains')!.startedAt) > TIMEOUT_MS
  for (const name of replacingDomains(stepsOf(tx, deployment))) {
    const domain = tx.get('domain', name)
    const summary = domain?.routes.length ? summarizeDomain(tx, domain, tx.now, gateways) : null
    if (gateways.length > 0 && summary?.servedBy.length === gateways.length) continue
    // The failure of an earlier deploy's order does not count while the next one is due or in progress.
    const isOrdering = !isLate && (summary?.nextAttemptMs === 0 || Boolean(domain?.order))
    const error = (isOrdering ? '' : summary?.error) || (isLate ? 'timeout: see `shoal gateway ls`' : '')
    if (error === '') return { state: PhaseState.PHASE_RUNNING, message: `Waiting until the gateway serves ${name}` }
    return {
      state: PhaseState.PHASE_FAILED,
      message: `the gateway cannot serve ${name}: ${error}\nNo service was changed, and the ports are still open. Correct that, or keep them beside the domain with \`shoal protect --open-port SERVICE\`.`,
    }
  }
  return { state: PhaseState.PHASE_SUCCEEDED, message: '' }
}
