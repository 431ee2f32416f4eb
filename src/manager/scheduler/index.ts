export { checkPlannedTasks } from './imported-tasks.js'
export { Scheduler } from './scheduler.js'
