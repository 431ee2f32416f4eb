import type { demo as runDemo } from './demo.js'

export { call } from './api-client.js'
export { SHOAL, SHOALD } from './binaries.js'
export { chooseLab, labNames, labOfEngine } from './choice.js'
export * as commands from './commands.js'
export { LabControl } from './control.js'
export { exercise } from './exercises/command.js'
export { Lab } from './lab.js'
export { type LabHost, type LabOptions, type LabPlan, labDir, labSocket, planLab } from './plan.js'
export { simulatedStatus } from './simulated.js'
export { BUSYBOX, WEB_CHANGES, webChanges, webRootfs } from './web-image.js'

/** Runs the demonstration, whose modules no other command needs. */
export const demo: typeof runDemo = async (options, print) => (await import('./demo.js')).demo(options, print)
