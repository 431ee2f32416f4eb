// A second client, whose deploy or rollback overlaps a release of the first.
import { Findings } from './findings.js'
import { Operator } from './operator.js'
import { GOOD_RELEASE } from './project.js'

export const COLLEAGUE_COMMANDS = ['deploy', 'rollback', 'rollback with data'] as const
/** What happens when the second client begins: the first one's deploy is cancelled, or one of the clients is killed. */
export const OVERLAP_EVENTS = ['none', 'cancel', 'first dies', 'second dies'] as const

export interface Overlap {
  readonly command: (typeof COLLEAGUE_COMMANDS)[number]
  /** Whether it begins at the same moment as the first command. Otherwise it begins once a migration runs in production. */
  readonly isSimultaneous: boolean
  readonly event: (typeof OVERLAP_EVENTS)[number]
  readonly interruptsJobs: boolean
}

/** How long after its start the second client is killed, in ms. It waits by then. */
const LIFETIME_MS = 3000

/** Runs the second client's command. `first` is the action of the first client, which has just begun. */
export async function runColleague(operator: Operator, overlap: Overlap, first: Promise<unknown>): Promise<void> {
  const { command, isSimultaneous, event, interruptsJobs } = overlap
  const { app } = operator
  const { sim, project } = app
  let hasEnded = false
  void first.then(() => {
    hasEnded = true
  })
  while (!isSimultaneous && !hasEnded && app.running('migrate').length === 0) await sim.clock.sleep(200)
  if (hasEnded) return
  sim.log(`a colleague: ${command}, with the event ${event}`)
  if (event === 'first dies') operator.command?.kill()
  if (event === 'cancel') await operator.run(`stack cancel ${project.name}`)
  const colleague = new Operator(app, operator.protection, 'bob')
  const flags = interruptsJobs ? ' --interrupt-jobs' : ''
  if (event === 'second dies') sim.clock.after(LIFETIME_MS, () => colleague.command?.kill())
  const hasSucceeded = await (command === 'deploy'
    ? deploy(colleague, operator, flags)
    : rollBack(colleague, command, flags))
  const { reached } = sim.state(Findings)
  reached.add(`overlap: ${event}`)
  if (hasSucceeded) reached.add(`colleague: ${command}`)
}

function deploy(colleague: Operator, { setting }: Operator, flags: string): Promise<boolean> {
  colleague.setting = setting
  colleague.release = colleague.app.publish(GOOD_RELEASE).number
  return colleague.deploy(undefined, flags)
}

function rollBack(colleague: Operator, command: Overlap['command'], flags: string): Promise<boolean> {
  const { app } = colleague
  if (command === 'rollback') app.schema.allowMismatch()
  else app.rows.isPointRequested = true
  const choice = command === 'rollback' ? '--keep-data' : '--with-data'
  return colleague.runDeployment(`stack rollback --force ${choice}${flags} ${app.project.name}`)
}
