// A manager drops the fields and objects that it does not know. `requireManagers` refuses a feature while such a manager
// exists, and this refuses such a manager once the feature is in use.

import { OperationState } from '#proto'
import { conflict, FAILOVER_AFTER, failoverAfterMs, labelledSizeBytes } from '../../common/index.js'
import type { FeatureName } from '../../common/rules/features.js'
import { releaseOf, versionNeededFor } from '../../common/rules/features.js'
import { HEARTBEAT_PERIODS } from '../../common/rules/heartbeat.js'
import { LABEL_GATES } from '../../common/rules/label-gates.js'
import { isRestorePending } from '../../common/rules/move-kind.js'
import { isGroup } from '../../common/rules/volume-kind.js'
import { activeBackupRun } from './backup-jobs.js'
import { oneOffTasks } from './one-off.js'
import { ROOT_KEY_TYPES, usesRootKeyTypes } from './root-key-types.js'
import { serviceLabelsOf } from './service-labels.js'
import { isDeploying } from './stack.js'
import type { ReadView } from './store-contract.js'

interface StoredFeature {
  readonly feature: FeatureName
  /** The name of the stored state in an error message. */
  readonly what: string
  readonly isInUse: (view: ReadView) => boolean
}

/**
 * The features that stored state other than the labels of services needs. The list has only features that came after
 * the field `features` of a join request, since a version without that field may have any of the earlier ones. The
 * audit log is left out, since every cluster has entries.
 */
const STORED_FEATURES: readonly StoredFeature[] = [
  { feature: 'users', what: "the cluster's users", isInUse: (view) => Boolean(view.cluster()?.access) },
  {
    feature: HEARTBEAT_PERIODS,
    what: 'the setting --heartbeat-scaling',
    isInUse: (view) => Boolean(view.cluster()?.spec?.heartbeatScaling),
  },
  {
    feature: 'deny-egress',
    what: 'the setting --deny-egress',
    isInUse: (view) => Boolean(view.cluster()?.spec?.deniedEgress?.ranges.length),
  },
  {
    feature: 'ssh-names',
    what: 'the revocations of SSH keys',
    isInUse(view) {
      const { users = [], removedNames = [] } = view.cluster()?.access ?? {}
      return removedNames.length > 0 || users.some((user) => user.sshName !== '')
    },
  },
  {
    feature: 'halt-until-update',
    what: 'the state of imported services that have not run yet',
    isInUse: (view) => view.list('service').some((service) => service.halt?.untilUpdate),
  },
  {
    feature: 'volume-size',
    what: 'the sizes of volumes',
    isInUse: (view) => view.list('volume').some((volume) => labelledSizeBytes(volume.spec?.annotations?.labels)),
  },
  {
    feature: 'volume-standby',
    what: 'the standbys of volumes',
    isInUse: (view) => view.list('volume').some((volume) => volume.standby !== null),
  },
  {
    feature: 'volume-failover',
    what: 'the leases of volumes',
    isInUse: (view) => view.list('volume').some((volume) => volume.lease),
  },
  {
    feature: 'volume-groups',
    what: 'the groups of volumes',
    isInUse: (view) => view.list('volume').some((volume) => isGroup(volume)),
  },
  {
    feature: FAILOVER_AFTER,
    what: 'the label shoal.failover.after of volumes',
    isInUse: (view) => view.list('volume').some((volume) => failoverAfterMs(volume.spec?.annotations?.labels)),
  },
  {
    feature: 'volume-sources',
    what: "the versions of projects' paths in volumes",
    isInUse: (view) => view.list('volume').some((volume) => volume.source),
  },
  {
    feature: 'restore-points',
    what: 'the restore points of volumes',
    isInUse: (view) =>
      view.list('volume').some((v) => v.move?.point || v.pointRequests.length > 0 || isRestorePending(v)),
  },
  {
    feature: 'former-copies',
    what: 'the former copies of volumes',
    isInUse: (view) => view.list('volume').some((volume) => volume.formerCopies.length > 0),
  },
  {
    feature: 'volume-groups',
    what: 'the backups of groups of volumes',
    isInUse: (view) =>
      view.list('backupJob').some((job) => job.groupBackups.length > 0 || activeBackupRun(job)?.snapshot?.group),
  },
  {
    feature: 'backup-repair',
    what: 'damaged backups, or their repair',
    isInUse: (view) => view.list('backupJob').some((job) => job.damage.length > 0 || activeBackupRun(job)?.repair),
  },
  {
    feature: 'backup-removal',
    what: 'a removal of backups in progress',
    isInUse: (view) => view.list('backupJob').some((job) => activeBackupRun(job)?.repair?.removedIds.length),
  },
  {
    feature: 'retired-copy-restore',
    what: 'a restore from a retired copy in progress',
    isInUse: (view) => view.list('volume').some((volume) => volume.move?.point?.isRetiredCopy),
  },
  {
    feature: 'restore-into',
    what: 'a restore in progress',
    isInUse: (view) => view.list('backupJob').some((job) => activeBackupRun(job)?.restore?.mayReplace),
  },
  {
    feature: 'name-ownership',
    what: 'the owners of DNS names',
    isInUse: (view) => view.list('service').some((service) => service.scopedNames.length > 0),
  },
  {
    feature: ROOT_KEY_TYPES,
    what: 'support for the type of the root CA key',
    isInUse: (view) => usesRootKeyTypes(view.cluster()?.rootCa),
  },
  {
    feature: 'volume-owners',
    what: 'the owners of volumes',
    // Without users, nothing depends on an owner that the leader cannot determine again.
    isInUse: (view) => Boolean(view.cluster()?.access) && view.list('volumeOwner').length > 0,
  },
  {
    feature: 'log-retention',
    what: 'the settings of log retention',
    isInUse(view) {
      const { spec, logDeletions = [] } = view.cluster() ?? {}
      return Boolean(spec?.logRetentionSeconds || spec?.logRetentionBytes) || logDeletions.length > 0
    },
  },
  { feature: 'service-access', what: 'a one-off task in progress', isInUse: (view) => oneOffTasks(view).length > 0 },
  {
    feature: 'former-admins',
    what: 'the names of former admins',
    isInUse: (view) => Boolean(view.cluster()?.access?.formerAdmins.length),
  },
  {
    feature: 'package-upgrade',
    what: 'the packages of an upgrade in progress',
    isInUse(view) {
      const operation = view.cluster()?.maintenance?.operation
      return operation?.state === OperationState.OPERATION_RUNNING && operation.steps.some((step) => step.packageDigest)
    },
  },
  { feature: 'quotas', what: 'the quotas of stacks', isInUse: (view) => view.list('stackQuota').length > 0 },
  {
    feature: 'deployments',
    what: 'a deployment in progress',
    isInUse: (view) => view.list('deployment').some(isDeploying),
  },
  {
    feature: 'project-records',
    what: 'the records of projects',
    isInUse: (view) =>
      view.list('projectRecord').length > 0 || view.list('deployment').some((d) => d.project && isDeploying(d)),
  },
  {
    feature: 'project-copies',
    what: 'the seal of copies of projects',
    isInUse: (view) => view.list('projectRecord').some(({ copy }) => copy),
  },
  {
    feature: 'large-stacks',
    what: 'the history of large stacks',
    isInUse: (view) => view.list('revisionSpec').length > 0,
  },
  {
    feature: 'incidents',
    what: 'silences, and the severity of alert receivers',
    isInUse: (view) =>
      view
        .list('alertState')
        .some((state) => state.silences.length > 0 || state.receivers.some((r) => r.isCriticalOnly)),
  },
  {
    feature: 'email-alerts',
    what: 'the receivers of alerts by email',
    isInUse: (view) => view.list('alertState').some((state) => state.receivers.some((r) => r.email)),
  },
  {
    feature: 'domain-checks',
    what: 'the domains of services with the label shoal.domain.check',
    isInUse: (view) => view.list('domain').some((domain) => domain.routes.some((route) => route.checkPath !== '')),
  },
  {
    feature: 'acme-dns',
    what: 'the settings for DNS-01',
    isInUse: (view) => Boolean(view.cluster()?.gateway?.spec?.dns),
  },
  { feature: 'stack-policy', what: 'the grants of stacks', isInUse: (view) => view.list('stackAllowlist').length > 0 },
  {
    feature: 'maintenance',
    what: 'the reboot schedule',
    isInUse: (view) => Boolean(view.cluster()?.spec?.rebootSchedule),
  },
]

/**
 * Checks a node that is about to become a manager, by a join token or by promotion.
 *
 * @param node for the message: its host name, or "this node"
 * @throws conflict `nodeTooOld`
 */
export function requireStoredFeatures(view: ReadView, node: string, features: readonly string[]): void {
  const missing =
    STORED_FEATURES.find(({ feature, isInUse }) => !features.includes(feature) && isInUse(view)) ??
    unknownLabel(view, features)
  if (!missing) return
  throw conflict(
    'nodeTooOld',
    `${node} runs a version of Shoal that would drop ${missing.what} as a manager: upgrade it to ${versionNeededFor(missing.feature)} first`,
  )
}

/** Returns a label of a stored service that a node with these features does not know. */
function unknownLabel(view: ReadView, features: readonly string[]): Pick<StoredFeature, 'feature' | 'what'> | null {
  for (const { feature, usesIn } of LABEL_GATES) {
    // A join request without `features` may come from a version with any of 0.2.0's labels.
    if (features.includes(feature) || releaseOf(feature) === '0.2.0') continue
    const [use] = view
      .list('service')
      .flatMap((service) => (service.pendingDelete ? [] : usesIn(serviceLabelsOf(service.spec))))
    if (use) return { feature, what: `support for ${use.what}` }
  }
  return null
}
