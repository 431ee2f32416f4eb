import { LIMITS } from './options.js'

/** What a subscriber needs of a WebSocket. `done` is called when the message has left this process, or cannot. */
export interface MessageSink {
  send(text: string, done: () => void): void
}

/** The changes for one page. If it falls behind they are dropped, and it gets the whole state when it has caught up. */
export class Subscriber {
  #unsentMessages = 0
  /** The size of the changes among them. */
  #unsentBytes = 0
  #isBehind = false

  constructor(
    private readonly sink: MessageSink,
    private readonly snapshot: () => string,
  ) {
    this.#write(snapshot(), 0)
  }

  send(change: string): void {
    if (this.#unsentBytes > LIMITS.backlogBytes) this.#isBehind = true
    if (!this.#isBehind) this.#write(change, change.length)
  }

  #write(text: string, bytes: number): void {
    this.#unsentMessages++
    this.#unsentBytes += bytes
    this.sink.send(text, () => {
      this.#unsentBytes -= bytes
      if (--this.#unsentMessages > 0 || !this.#isBehind) return
      this.#isBehind = false
      this.#write(this.snapshot(), 0)
    })
  }
}
