import { Backups, TunnelEndpoint } from '#proto'
import { type Feature, forComponent } from '../feature/index.js'
import { blockedBackupProblems } from './admission.js'
import { BackupService } from './backup-service.js'
import { commandWarnings } from './command-service.js'
import { unconfirmedBackupProblems } from './confirmation.js'
import { damageProblems } from './damage.js'
import { downtimeProblems } from './downtime-problems.js'
import { checkDumpLabel, dumpProblems, dumpWarnings } from './dumps.js'
import { oldSwarmProblems } from './former-managers.js'
import { imageBackupProblems } from './image-problems.js'
import { checkBackupLabels, restoreCommandWarnings } from './policy.js'
import { backupProblems } from './problems.js'
import { lostBackupProblems } from './restorable.js'
import { verificationProblems } from './verification-problems.js'

/** Backups of volumes and of the swarm's state. */
export const backups: Feature<BackupService> = {
  admission: {
    validateService(_, { next, isRollback, nowMs }) {
      if (isRollback) return
      checkBackupLabels(next.spec!, nowMs)
      checkDumpLabel(next)
    },
    serviceWarnings: (view, service) => [
      ...restoreCommandWarnings(service.spec),
      ...commandWarnings(view, service),
      ...dumpWarnings(service),
    ],
  },
  problems: [
    backupProblems,
    blockedBackupProblems,
    damageProblems,
    lostBackupProblems,
    downtimeProblems,
    dumpProblems,
    unconfirmedBackupProblems,
    imageBackupProblems,
    verificationProblems,
    oldSwarmProblems,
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
