import { Definition, Operation } from '#proto/buildkit'
import { digestOf, invalid } from '../../common/index.js'

const SCHEME = 'shoal-result://'

/**
 * The graph that stands for a result while a client holds it: a source that only this engine knows, and the last
 * operation that every graph has.
 */
export function definitionOf(id: string): Definition {
  const source = Operation.encode(Operation.create({ source: { identifier: SCHEME + id, attributes: {} } }))
  const digest = digestOf(source)
  const end = Operation.encode(Operation.create({ inputs: [{ digest, index: 0 }] }))
  return Definition.create({ operations: [source, end], metadata: { [digest]: { ignoreCache: false } } })
}

/** The id of the result that a client hands back; null if the client made the graph itself. */
export function resultIdOf(definition: Definition): string | null {
  for (const bytes of definition.operations) {
    const { source } = readOperation(bytes)
    if (source?.identifier.startsWith(SCHEME)) return source.identifier.slice(SCHEME.length)
  }
  return null
}

/** Decodes one operation of a graph. @throws invalid `badGraph` */
export function readOperation(bytes: Uint8Array): Operation {
  try {
    return Operation.decode(bytes)
  } catch (cause) {
    throw invalid('badGraph', `failed to decode the client's LLB graph: ${(cause as Error).message}`, {}, { cause })
  }
}
