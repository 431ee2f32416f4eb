import { Exit } from '../command.js'
import { unsetContext } from '../context/current.js'
import { hasContext, readContext, removeContext, writeContext } from '../context/store.js'

/** A lab's context has its name, unless docker does not allow that. */
const contextOf = (lab: string): string => (lab.length < 2 || lab === 'default' ? `lab-${lab}` : lab)

const pointsAt = (name: string, socket: string): boolean =>
  readContext(name).Endpoints.docker?.Host === `unix://${socket}`

/** Keeps the docker contexts of labs. A context of the same name that points elsewhere is the user's, and stays. */
export const labContexts = {
  check(lab: string, socket: string): void {
    const name = contextOf(lab)
    if (hasContext(name) && !pointsAt(name, socket))
      throw new Exit(
        1,
        `context "${name}" exists and is not this lab's: choose another --name, or run: shoal context rm ${name}`,
      )
  },

  create(lab: string, socket: string): string {
    const Name = contextOf(lab)
    const docker = { Host: `unix://${socket}`, SkipTLSVerify: false }
    writeContext({ Name, Metadata: { Description: `Shoal lab "${lab}"` }, Endpoints: { docker } })
    return Name
  },

  remove(lab: string, socket: string): void {
    const name = contextOf(lab)
    if (!hasContext(name) || !pointsAt(name, socket)) return
    unsetContext(name)
    removeContext(name)
  },
}
