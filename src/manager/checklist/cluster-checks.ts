// The checks that are the same for every stack: managers, hosts, backup targets and alert receivers.
import { type BackupTarget, DataPathMode } from '#proto'
import type { CheckFinding } from '../../common/api/checklist.js'
import { allowsClearText, isPublicAddress } from '../../common/rules/data-path.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { type DirectoryReports, targetDirectory } from '../backups/target-directories.js'
import { isDirectory } from '../backups/targets.js'
import { unreachableManagers } from '../failover/quorum.js'
import { hasAutolock } from '../objects/index.js'
import { unlockOr } from '../problems/index.js'
import type { ReadView } from '../store/index.js'
import { hostnames } from '../volume-model/index.js'
import { type Check, type ChecklistFacts, failed, unknown } from './contract.js'

const MANAGERS_MIN = 3

/** Makes a check of objects that only admins can list. */
const forAdmins =
  (check: (facts: ChecklistFacts, admin: NonNullable<ChecklistFacts['admin']>) => ReturnType<Check>): Check =>
  (facts) =>
    facts.admin
      ? check(facts, facts.admin)
      : [unknown('only an admin can see this', remedy(step`ask an admin to run shoal check`))]

export const managers: Check = ({ view, forecast }) => {
  const count = view.list('node').filter((node) => node.managerStatus).length
  const unreachable = unreachableManagers(view)
  if (count < MANAGERS_MIN)
    return [
      failed(
        `the swarm has ${count === 1 ? 'one manager' : 'two managers'}, so it stops if one fails`,
        remedy(step`add hosts with \`shoal node add --role manager USER@HOST\``, step`or run shoal node promote NODE`),
      ),
    ]
  if (unreachable.length > 0) {
    const advice = unlockOr(hasAutolock(view) ? unreachable : [], 'start shoald there, and open port 2377')
    return [failed(`the leader cannot reach ${hostnames(unreachable)}`, advice)]
  }
  // A full disk can cost the quorum too.
  const [reason] = forecast.Failures.flatMap(({ Reasons }) => Reasons.filter(({ Kind }) => Kind === 'quorum'))
  return reason ? [failed(`if a host fails, ${reason.Cause}`, { remedy: reason.Remedy })] : []
}

export const dataPath: Check = ({ view }) => {
  const [cluster, nodes] = [view.cluster(), view.list('node')]
  if (nodes.length < 2 || allowsClearText(cluster?.spec?.annotations?.labels)) return null
  if (cluster?.dataPath?.mode === DataPathMode.DATA_PATH_WIREGUARD) return []
  const exposed = hostnames(
    nodes.filter(({ description, status }) => isPublicAddress(description?.dataPathAddress || (status?.address ?? ''))),
  )
  const advice = remedy(
    'move the nodes to a private network or a VPN',
    step`or accept clear text with shoal swarm update --data-path vxlan`,
  )
  return exposed ? [failed(`container traffic reaches ${exposed} at a public address without encryption`, advice)] : []
}

export const systemReserved: Check = ({ view }) => {
  const lacking = hostnames(view.list('node').filter((node) => !node.description?.reservedMemoryBytes))
  const advice = remedy('set "system-reserved": "on" in /etc/shoal/daemon.json there, and restart shoald')
  return lacking ? [failed(`containers can use all memory of ${lacking}`, advice)] : []
}

export const backupTargets = forAdmins(({ view, forecast }, { directories }) => {
  const targets = view.list('backupTarget').filter(({ isReadOnly }) => !isReadOnly)
  if (targets.length === 0)
    return [
      failed('there is no backup target to write to', remedy(step`add one with shoal backup target add NAME LOCATION`)),
    ]
  const reasons = forecast.Failures.flatMap(({ Reasons }) => Reasons.filter(({ Kind }) => Kind === 'backup_target'))
  const remedies = new Map(reasons.map(({ Cause, Remedy }) => [Cause, Remedy]))
  return [
    ...[...remedies].map(([cause, text]) => failed(`if a host fails: ${cause}`, { remedy: text })),
    ...targets.filter(({ url }) => isDirectory(url)).flatMap((target) => directoryFindings(view, target, directories)),
  ]
})

function directoryFindings(view: ReadView, target: BackupTarget, reports: DirectoryReports): CheckFinding[] {
  const directory = targetDirectory(view, target, reports)
  const missing = hostnames(directory.missing)
  const silent = hostnames(directory.unknown)
  return [
    missing &&
      failed(
        `backup target ${target.id} is not mounted on ${missing}, so backups and restores fail there`,
        remedy(`mount the same network file system at ${target.url} on every node`),
      ),
    silent &&
      unknown(
        `it is not known whether backup target ${target.id} is mounted on ${silent}`,
        remedy(`check that shoald runs there and is up to date, and that ${target.url} does not hang`),
      ),
  ].filter((finding) => finding !== '')
}

export const backupKey = forAdmins(({ view }) =>
  view.list('backupTarget').length === 0
    ? null
    : [
        unknown(
          'Shoal cannot see what you keep outside the cluster',
          remedy("keep each target's key and S3 credentials there, and each project's .env"),
        ),
      ],
)

export const alerts = forAdmins((_, { receivers }) => {
  const all = receivers.filter(({ webhookHost, smtpHost }) => webhookHost || smtpHost)
  const add = remedy(step`add one with shoal alert add --webhook URL NAME`)
  if (all.length === 0) return [failed('no receiver gets alerts', add)]
  return [
    ...(all.every(({ isCriticalOnly }) => isCriticalOnly)
      ? [failed('no receiver gets warnings, such as that of a failed backup', add)]
      : []),
    ...all.flatMap(({ name, error }) => (error ? receiverFailure(name, error) : [])),
  ]
})

export const alertTest = forAdmins((_, { receivers }) =>
  receivers.some(({ webhookHost, smtpHost }) => webhookHost || smtpHost)
    ? [unknown('Shoal cannot see whether a message wakes you', remedy(step`run shoal alert test`))]
    : null,
)

export const monitor = forAdmins((_, { receivers }) => {
  const all = receivers.filter(({ heartbeatHost }) => heartbeatHost)
  if (all.length > 0) return all.flatMap(({ name, error }) => (error ? receiverFailure(name, error) : []))
  return [
    failed(
      'no receiver has a heartbeat URL, so nobody is alerted if all managers are down',
      remedy(step`add the URL of an external monitor with shoal alert add --heartbeat URL NAME`),
    ),
  ]
})

const receiverFailure = (name: string, error: string): CheckFinding =>
  failed(`receiver ${name} fails: ${error}`, remedy('correct the cause', step`then run shoal alert test ${name}`))
