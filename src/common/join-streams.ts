import type { Duplex } from 'node:stream'

/** Relays two connections to each other. Each direction ends by itself. If one connection breaks, the other is closed. */
export function joinStreams(a: Duplex, b: Duplex): void {
  for (const [from, to] of [
    [a, b],
    [b, a],
  ] as const) {
    const onClose = (): void => {
      if (from.readableEnded && from.writableFinished) return
      // What has been read is still delivered.
      to.end(() => to.destroy())
    }
    from.allowHalfOpen = true
    from.on('error', () => from.destroy())
    from.pipe(to)
    if (from.destroyed) onClose()
    else from.once('close', onClose)
  }
}
