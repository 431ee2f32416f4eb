import { LogRetention } from '#proto'
import { LOG_RETENTION } from '../../common/rules/log-retention.js'
import { type Feature, forComponent } from '../feature/index.js'
import { requireManagers } from '../objects/index.js'
import { LogRetentionControl } from './control.js'

/** Logs that outlive their task and their host, and the search in logs. */
export const logRetention: Feature<LogRetentionControl> = {
  admission: {
    requireManagers(view, { cluster: next }) {
      const stored = view.cluster()?.spec
      if (next?.logRetentionSeconds && !stored?.logRetentionSeconds)
        requireManagers(view, LOG_RETENTION, '--log-retention')
      if (next?.logRetentionBytes && !stored?.logRetentionBytes)
        requireManagers(view, LOG_RETENTION, '--log-retention-size')
    },
  },
  api: { service: LogRetention, create: (modules) => new LogRetentionControl(forComponent(modules, 'logs')) },
  startLoops: (_, api) => [api.startLoop()],
}
