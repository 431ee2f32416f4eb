import { LogRetention } from '#proto'
import { type Feature, forComponent } from '../feature/index.js'
import { LogRetentionControl } from './control.js'

/** Logs that outlive their task and their host, and the search in logs. */
export const logRetention: Feature<LogRetentionControl> = {
  api: { service: LogRetention, create: (modules) => new LogRetentionControl(forComponent(modules, 'logs')) },
  startLoops: (_, api) => [api.startLoop()],
}
