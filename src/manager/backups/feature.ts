import { Backups, TunnelEndpoint } from '#proto'
import { type Feature, forComponent } from '../feature/index.js'
import { hasReplicasLabel, requireManagers } from '../objects/index.js'
import { blockedBackupProblems } from './admission.js'
import { BackupService } from './backup-service.js'
import { commandWarnings } from './command-service.js'
import { unconfirmedBackupProblems } from './confirmation.js'
import { damageProblems } from './damage.js'
import { downtimeProblems } from './downtime-problems.js'
import { imageBackupProblems } from './image-problems.js'
import { checkBackupLabels, hasRetentionLabels, restoreCommandWarnings } from './policy.js'
import { backupProblems } from './problems.js'
import { BACKUP_VERIFY, hasVerifyLabels } from './verification-policy.js'
import { verificationProblems } from './verification-problems.js'
import { BACKUP_RETENTION, BACKUPS, REPLICA_BACKUPS } from './volume-catalog.js'

/** Backups of volumes and of the swarm's state. */
export const backups: Feature<BackupService> = {
  admission: {
    validateService(tx, { next, isRollback, nowMs }) {
      const spec = next.spec!
      if (isRollback) return
      if (checkBackupLabels(spec, nowMs)) requireManagers(tx, BACKUPS, 'the label shoal.backup')
      if (hasRetentionLabels(spec))
        requireManagers(tx, BACKUP_RETENTION, 'shoal.backup.max-shrink, or manual in shoal.backup.keep,')
      if (hasReplicasLabel(spec)) requireManagers(tx, REPLICA_BACKUPS, 'the label shoal.backup.replicas')
      if (hasVerifyLabels(spec)) requireManagers(tx, BACKUP_VERIFY, 'the label shoal.backup.verify')
    },
    serviceWarnings: (view, service) => [...restoreCommandWarnings(service.spec), ...commandWarnings(view, service)],
  },
  problems: [
    backupProblems,
    blockedBackupProblems,
    damageProblems,
    downtimeProblems,
    unconfirmedBackupProblems,
    imageBackupProblems,
    verificationProblems,
  ],
  api: {
    service: Backups,
    create: (modules) =>
      new BackupService({
        ...forComponent(modules, 'backups'),
        connect: (nodeId) => modules.openTunnel(nodeId, TunnelEndpoint.ENDPOINT_BACKUPS),
      }),
  },
  startLoops: ({ store }, service) => [service.startCoordinators(store)],
}
