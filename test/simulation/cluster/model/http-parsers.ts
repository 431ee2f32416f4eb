// Node.js frees an HTTP parser when its connection closes. Those of killed processes never do, and the parser would
// keep the whole run in memory.
import { createRequire } from 'node:module'

interface Parser {
  /** Null while the parser is in the pool. */
  readonly socket: object | null
  initialize(...args: unknown[]): void
}

const { HTTPParser, freeParser } = createRequire(import.meta.url)('node:_http_common') as {
  HTTPParser: { prototype: Parser }
  freeParser(parser: Parser, request: null, socket: object): void
}

/** Returns a function that frees the parsers which have been taken since, and are still in use. */
export function trackHttpParsers(): () => void {
  const parsers = new Set<Parser>()
  const { initialize } = HTTPParser.prototype
  HTTPParser.prototype.initialize = function (...args) {
    parsers.add(this)
    initialize.apply(this, args)
  }
  return () => {
    HTTPParser.prototype.initialize = initialize
    for (const parser of parsers) if (parser.socket) freeParser(parser, null, parser.socket)
  }
}
