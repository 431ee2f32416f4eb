export { checkPlannedTasks } from './imported-tasks.js'
export { Planner } from './planner.js'
export { Scheduler } from './scheduler.js'
