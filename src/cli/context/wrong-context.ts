// The remedy for a command that has reached another engine than the swarm's, as after a start of Docker Desktop.
import { ShoalOnlyError } from '../../common/api/engine-client.js'
import { shellWord } from '../../common/shell-word.js'
import { contextName, type HostFlags } from '../host.js'
import { allContexts } from './store.js'

/** The errors whose own remedies would change the engine that the command has reached. */
const NO_SWARM =
  /This node is not (a swarm manager|part of a swarm)|has no status API|shoal deploy needs Shoal .* on the managers/
const NO_SHOAL = /Cannot connect to the Shoal daemon|This machine has no Shoal daemon/

/**
 * Returns an error's message. If the current context is not that of a swarm, but `swarm create` has saved one, the message
 * names both.
 */
export function withContextRemedy(error: Error, flags: HostFlags): string {
  const { message } = error
  const isWorker = message.includes('Worker nodes')
  if (isWorker || !(error instanceof ShoalOnlyError || NO_SWARM.test(message) || NO_SHOAL.test(message))) return message
  const { DOCKER_HOST, SHOAL_HOST, DOCKER_CONTEXT } = process.env
  // The user has chosen the engine for this command.
  if (flags.host || flags.context || DOCKER_HOST || SHOAL_HOST) return message
  const current = contextName(flags)
  const swarms = swarmContexts()
  if (swarms.length === 0 || swarms.includes(current)) return message
  const commands = swarms.map((name) =>
    DOCKER_CONTEXT ? `export DOCKER_CONTEXT=${shellWord(name)}` : `shoal context use ${shellWord(name)}`,
  )
  const remedy = `The current context is "${current}". To use your swarm, run: ${commands.join(', or ')}`
  const cause = NO_SWARM.exec(message)
  return `${cause ? `${message.slice(0, cause.index + cause[0].length)}.` : message}\n${remedy}`
}

function swarmContexts(): string[] {
  try {
    return allContexts().flatMap(({ Name, Metadata }) => (Metadata?.ShoalSwarmID ? Name : []))
  } catch {
    // A damaged context must not hide the command's own error.
    return []
  }
}
