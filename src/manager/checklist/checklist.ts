// The checklist of `shoal check` (docs/manual/overnight.md). Pure.
import { CHECK_TITLES, type CheckFinding, type CheckId, type ChecklistJson } from '../../common/api/checklist.js'
import { problemText } from '../../common/rules/incidents.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { millis } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { listShortRetentions } from '../volumes/point-reach.js'
import {
  alerts,
  alertTest,
  backupKey,
  backupTargets,
  dataPath,
  managers,
  monitor,
  systemReserved,
} from './cluster-checks.js'
import { type Check, type ChecklistFacts, failed, unknown } from './contract.js'
import { address, recovery } from './forecast-checks.js'
import { ports } from './port-checks.js'
import { healthChecks, memoryLimits } from './service-checks.js'
import { updates } from './update-checks.js'
import { backups, failover, restore } from './volume-checks.js'

const CHECKS: Readonly<Record<CheckId, Check>> = {
  managers,
  address,
  failover,
  recovery,
  backups,
  backup_targets: backupTargets,
  restore,
  backup_key: backupKey,
  alerts,
  alert_test: alertTest,
  monitor,
  ports,
  data_path: dataPath,
  updates,
  health_checks: healthChecks,
  memory_limits: memoryLimits,
  system_reserved: systemReserved,
  problems: ({ problems }) => problems.map(problemFinding),
}

export function checklist(facts: ChecklistFacts): ChecklistJson {
  const names = new Set(facts.services.map(serviceName))
  const short = listShortRetentions(facts.view, (name) => names.has(name), millis(facts.now))
  const Notes = short.map(({ Cause, Remedy }) => ({ Cause, Remedy }))
  return { ...collect((id) => CHECKS[id](facts)), ...(Notes.length > 0 && { Notes }) }
}

/** The checklist of a cluster that cannot be read, as without a quorum. The problems say why. */
export function unavailableChecklist(problems: ChecklistFacts['problems']): ChecklistJson {
  const cause = 'the managers are not available'
  const advice = remedy('correct the open problems first', step`then run shoal check`)
  return collect((id) => {
    if (id !== 'problems') return [unknown(cause, advice)]
    return problems.length > 0 ? problems.map(problemFinding) : [failed(cause, remedy(step`see shoal status`))]
  })
}

const problemFinding = ({ Subject, Cause, Remedy }: ChecklistFacts['problems'][number]): CheckFinding =>
  failed(
    problemText({ subject: { type: Subject.Type, name: Subject.Name, title: Subject.Title ?? '' }, cause: Cause }),
    { remedy: Remedy },
  )

function collect(findingsOf: (id: CheckId) => readonly CheckFinding[] | null): ChecklistJson {
  const Checks = (Object.keys(CHECK_TITLES) as CheckId[]).map((ID) => {
    const findings = findingsOf(ID)
    const worst = findings?.find(({ Result }) => Result === 'failed') ?? findings?.[0]
    const Result = findings === null ? 'skipped' : (worst?.Result ?? 'passed')
    return { ID, Title: CHECK_TITLES[ID], Result, Findings: findings ?? [] } as const
  })
  return { Passed: Checks.every(({ Result }) => Result !== 'failed'), Checks }
}
