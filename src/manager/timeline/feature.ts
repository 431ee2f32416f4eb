import { History } from '#proto'
import { type Feature, forComponent } from '../feature/index.js'
import { Timeline } from './timeline.js'

/** What has happened in the last week, with the last lines of failed tasks. */
export const timeline: Feature<Timeline> = {
  api: { service: History, create: (modules) => new Timeline(forComponent(modules, 'history')) },
  startLoops: (_, api) => [api.startRecording()],
}
