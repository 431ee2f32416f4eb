// The checks of the volumes that the services write to.
import { ProtectionState, type Volume } from '#proto'
import type { CheckFinding } from '../../common/api/checklist.js'
import { isLoopback } from '../../common/rules/open-ports.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { portWrites } from '../../common/rules/unprotected-writes.js'
import { BEING_ARMED } from '../../common/rules/volume-protection.js'
import { currentDumpFailures, dumpFailureText, dumpRemedy } from '../backups/dumps.js'
import { replicaVolumes } from '../backups/replicas.js'
import { lastVerification } from '../backups/verifications.js'
import { expectedLoss } from '../failover/expected-loss.js'
import { wantsFailover } from '../failover/obstacles.js'
import { failoverRemedy } from '../failover/remedy.js'
import { lastBackupMs, volumeJobId } from '../objects/index.js'
import { serviceName } from '../placement/placement-labels.js'
import { inProject, isProjectData, projectOf, volumeText } from '../problems/projects.js'
import { protectionContext, protectionOf } from '../protection/index.js'
import type { ReadView } from '../store/index.js'
import {
  BACKUP_LABEL,
  HOME_LABEL,
  listVolumes,
  stackServices,
  VolumeIndex,
  wantsStandby,
} from '../volume-model/index.js'
import { exclusionsOf, hostPathFindings } from './backup-coverage.js'
import { type Check, type ChecklistFacts, failed, unknown } from './contract.js'

/** Returns the groups, and the volumes outside of groups, with their objects if they have a home. Caches are left out. */
function dataVolumes({ view, services }: ChecklistFacts): Map<string, Volume | null> {
  const index = new VolumeIndex(view)
  const names = new Set(services.map(serviceName))
  const isWritten = (name: string): boolean =>
    index.services(name).some(({ service, use }) => use.isWritable && names.has(serviceName(service)))
  return new Map(
    listVolumes(view)
      .filter(({ name, labels }) => labels[HOME_LABEL] !== 'none' && isWritten(name))
      .map(({ name, group, volume }) => [group?.name ?? name, volume]),
  )
}

/** Makes a check of each volume. */
const ofVolumes =
  (check: (facts: ChecklistFacts, name: string, volume: Volume | null) => CheckFinding | null): Check =>
  (facts) => {
    const volumes = [...dataVolumes(facts)]
    return volumes.length === 0 ? null : volumes.flatMap(([name, volume]) => check(facts, name, volume) ?? [])
  }

const protect = (flags: readonly string[]): Remedy => inProject(step`run \`shoal protect ${flags}\``)

export const failover = ofVolumes((facts, name, volume) => {
  const subject = volumeText(facts.view, name)
  const advice = failoverRemedy(facts.view, name, volume)
  if (!volume) return failed(`${subject} has no home, so its data stays on a host that fails`, advice)
  const { state, reason } = protectionOf(protectionContext(facts), volume)
  if (state === ProtectionState.PROTECTION_PROTECTED) return losslessFinding(facts, subject, volume)
  const until = step`see when it is protected with shoal volume ls --cluster`
  if (state === ProtectionState.PROTECTION_FAILING_OVER)
    return failed(`${subject} is failing over: ${reason}`, remedy(until))
  const cause = `${subject} would not fail over automatically: ${reason}`
  if (wantsStandby(volume) && wantsFailover(volume))
    return failed(cause, reason.includes(BEING_ARMED) ? remedy(until) : remedy('correct that', until))
  return failed(cause, advice)
})

/** Names the writes that a failover can lose beyond the limit of its labels. Only the operator knows whether they matter. */
function losslessFinding({ view, services }: ChecklistFacts, subject: string, volume: Volume): CheckFinding | null {
  const { obstacles, stores } = expectedLoss(view, volume)
  const lead = `a failover of ${subject} could lose acknowledged writes`
  if (stores.length > 0)
    return unknown(
      `${lead}: ${stores.map(({ name, cause }) => `${name} ${cause}`).join('; ')}`,
      remedy([...new Set(stores.map((store) => `for ${store.name}, ${store.remedy}`))].join('; ')),
    )
  if (!volume.lease?.gatewayIds.length) return null
  if (obstacles[0])
    return unknown(
      `${lead} now: ${obstacles[0].cause}`,
      remedy(step`see when it is lossless with shoal volume ls --cluster`),
    )
  const visible = stackServices(view, volume).filter(({ id }) => services.some((service) => service.id === id))
  const writes = visible.flatMap((service) => {
    const ports = (service.endpoint?.ports ?? []).filter(({ hostIp }) => !isLoopback(hostIp))
    return portWrites(
      serviceName(service),
      ports.map(({ publishedPort }) => publishedPort),
    )
  })
  if (writes.length === 0) return null
  return unknown(
    `a failover of ${subject} can still lose ${writes.join('; ')}`,
    remedy('change that if these writes matter'),
  )
}

export const backups: Check = (facts) => {
  const [ofPaths, ofData] = [hostPathFindings(facts), volumeBackups(facts)]
  return ofPaths.length > 0 ? [...(ofData ?? []), ...ofPaths] : ofData
}

const volumeBackups = ofVolumes(({ view, services }, name) => {
  const isScheduled = Boolean(view.get('backupJob', volumeJobId(name))?.schedule)
  const users = view.servicesUsingVolumes([name]).filter(({ id }) => services.some((service) => service.id === id))
  if (!isScheduled && users.length > 0 && users.every((user) => exclusionsOf(view, projectOf(user)).includes(name)))
    return null
  // With shoal.backup.replicas=one, the backup of any replica counts.
  const candidates = [name, ...replicaVolumes(new VolumeIndex(view), name)]
  const findings = candidates.map((candidate) => backupFinding(view, candidate))
  return findings.includes(null) ? null : findings[0]!
})

function backupFinding(view: ReadView, name: string): CheckFinding | null {
  const subject = volumeText(view, name)
  const job = view.get('backupJob', volumeJobId(name))
  if (job?.error) return failed(`${subject} is not backed up: ${job.error}`, remedy(step`see shoal status`))
  if (!job?.schedule)
    return failed(
      `${subject} has no backup schedule`,
      isProjectData(view, name)
        ? protect(['--backup', 'daily'])
        : remedy(`give the volume the label ${BACKUP_LABEL}=@daily`),
    )
  if (lastBackupMs(view, name) === null)
    return failed(`${subject} has no backup that can be restored`, remedy(step`run shoal backup run ${name}`))
  const failures = currentDumpFailures(view, name)
  if (failures[0])
    return failed(`in the last backup of ${subject}, ${dumpFailureText(failures[0])}`, dumpRemedy(name, failures))
  const verification = lastVerification(job)
  const verify = remedy(step`run shoal backup verify ${name}`)
  if (!verification) return failed(`no backup of ${subject} has been verified`, verify)
  return verification.error ? failed(`a backup of ${subject} has failed its verification`, verify) : null
}

export const restore: Check = (facts) =>
  dataVolumes(facts).size === 0
    ? null
    : [
        unknown(
          'Shoal cannot tell whether your application works with restored data',
          remedy(step`restore a copy with \`shoal volume restore --as COPY VOLUME\`, and look at it`),
        ),
      ]
