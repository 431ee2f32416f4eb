// The checks that read the forecast of each host's failure.
import type { CheckFinding } from '../../common/api/checklist.js'
import { type Reason, type ReasonKind, survives } from '../../common/api/forecast.js'
import { listText } from '../../common/rules/incidents.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { usesGateway } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { type Check, type ChecklistFacts, failed, unknown } from './contract.js'

const ADDRESS_KINDS: readonly ReasonKind[] = ['gateway', 'address_job']
/** The reasons that other checks report, and those that are no obstacle. */
const OTHER_KINDS: readonly ReasonKind[] = [...ADDRESS_KINDS, 'quorum', 'volume', 'backup_target', 'failover']

/** One service in the forecast of one host's failure. */
interface Impact {
  readonly host: string
  readonly service: string
  readonly needsOperator: boolean
  readonly losesData: boolean
  readonly reasons: readonly Reason[]
}

function impactsOf({ forecast, services }: ChecklistFacts): Impact[] {
  const names = new Set(services.map(serviceName))
  return forecast.Failures.flatMap(({ Nodes, Stacks }) =>
    Stacks.flatMap(({ Services }) => Services)
      .filter(({ Name }) => names.has(Name))
      .map(({ Name, Outcome, MaxLossSeconds, Reasons }) => ({
        host: Nodes[0]!.Hostname,
        service: Name,
        needsOperator: !survives(Outcome),
        losesData: MaxLossSeconds === null,
        reasons: Reasons,
      })),
  )
}

/** "web and api, if one of m1 and m2 fails". */
function scenarioText(impacts: readonly Impact[]): string {
  const hosts = [...new Set(impacts.map(({ host }) => host))]
  const services = [...new Set(impacts.map(({ service }) => service))]
  return `${listText(services)}, if ${hosts.length > 1 ? 'one of ' : ''}${listText(hosts)} fails`
}

/** One finding for each cause. */
function findingsOf(impacts: readonly Impact[], isWanted: (kind: ReasonKind) => boolean): CheckFinding[] {
  const byCause = new Map<string, { readonly remedy: string; readonly impacts: Impact[] }>()
  for (const impact of impacts)
    for (const { Cause, Remedy } of impact.reasons.filter(({ Kind }) => isWanted(Kind)))
      byCause.getOrInsertComputed(Cause, () => ({ remedy: Remedy, impacts: [] })).impacts.push(impact)
  return [...byCause].map(([cause, group]) => failed(`${scenarioText(group.impacts)}: ${cause}`, group))
}

export const address: Check = (facts) => {
  if (!facts.services.some(usesGateway)) return null
  if (!facts.view.cluster()?.gateway?.enabled)
    return [failed('no gateway serves the domains', remedy(step`run shoal gateway enable`))]
  const findings = findingsOf(impactsOf(facts), (kind) => ADDRESS_KINDS.includes(kind))
  if (findings.length > 0 || facts.forecast.Failures.every(({ Clients }) => !Clients || Clients.Follow)) return findings
  return [
    unknown(
      'no address job moves clients to another gateway, and Shoal cannot see a load balancer or keepalived',
      remedy('make sure that you have one of these, or deploy an address job'),
    ),
  ]
}

export const recovery: Check = (facts) => {
  if (facts.services.length === 0) return null
  const affected = impactsOf(facts).filter(({ needsOperator, losesData }) => needsOperator || losesData)
  const isOwn = (kind: ReasonKind): boolean => !OTHER_KINDS.includes(kind)
  const others = affected.filter(({ reasons }) => !reasons.some(({ Kind }) => isOwn(Kind)))
  const advice = remedy('correct the checks above', step`for the reasons, see shoal node what-if`)
  return [
    ...findingsOf(affected, isOwn),
    ...(others.length > 0 ? [failed(`${scenarioText(others)}: an operator is needed`, advice)] : []),
  ]
}
