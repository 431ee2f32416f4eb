import { readIfPresent } from '../../src/common/state-files.js'
import type { Lab, LabHost } from '../../src/lab/index.js'

/** What the daemon logs before it exits, and what Node.js prints before it aborts. */
const CRASH = /msg(=|":)"(uncaught exception|unhandled rejection)"|^FATAL ERROR: |Assertion failed: /

async function crashesOf(host: LabHost): Promise<string[]> {
  const lines = (await readIfPresent(host.log))?.split('\n') ?? []
  return lines.filter((line) => CRASH.test(line)).map((line) => `the daemon of ${host.name} crashed: ${line}`)
}

/** Makes `down` throw if a daemon has crashed. A cluster may pass its test without that daemon, and `down` deletes the log. */
export function failOnCrash(lab: Lab): Lab {
  const down = lab.down.bind(lab)
  lab.down = async () => {
    const crashes = (await Promise.all(lab.plan.hosts.map(crashesOf)).finally(down)).flat()
    if (crashes.length > 0) throw new Error(crashes.join('\n'))
  }
  return lab
}
