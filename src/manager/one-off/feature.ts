import { OneOffTasks } from '#proto'
import { type Feature, forComponent } from '../feature/index.js'
import { OneOffControl } from './one-off-control.js'
import { OneOffReaper } from './reaper.js'

/** The tasks of `shoal service run`. */
export const oneOff: Feature<OneOffControl> = {
  api: { service: OneOffTasks, create: (modules) => new OneOffControl(modules) },
  startLoops: (modules) => [new OneOffReaper(forComponent(modules, 'one-off'))],
}
