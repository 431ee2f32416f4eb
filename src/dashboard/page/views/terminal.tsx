import { FitAddon } from '@xterm/addon-fit'
import { Terminal } from '@xterm/xterm'
import type { VNode } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import { printable } from '../../../common/printable.js'
import type { TerminalResize } from '../../protocol.js'
import { Button } from '../components/controls.js'
import { Notice } from '../components/layout.js'
import { Badge } from '../components/values.js'
import { capitalized } from '../format.js'
import { openSocket } from '../state/api.js'

/** Pasted text is sent in messages of at most this size. */
const INPUT_BYTES_MAX = 16_384

interface TerminalSession {
  readonly state: 'connecting' | 'connected' | 'closed'
  /** Why it is closed. */
  readonly reason?: string
}

export function TaskTerminal({ taskId }: { taskId: string }): VNode {
  const screen = useRef<HTMLDivElement>(null)
  const [session, setSession] = useState<TerminalSession>({ state: 'connecting' })
  const [attempt, setAttempt] = useState(0)
  useEffect(() => connect(screen.current!, taskId, setSession), [taskId, attempt])
  return (
    <div class="section">
      <div class="section-header">
        <p class="muted">
          Press <kbd>Shift</kbd> + <kbd>Tab</kbd> to leave the terminal.
        </p>
        <Badge status={{ tone: session.state === 'connected' ? 'ok' : 'neutral', label: session.state }} />
      </div>
      {session.state === 'closed' && (
        <Notice tone="neutral" action={<Button onClick={() => setAttempt(attempt + 1)}>Reconnect</Button>}>
          {capitalized(session.reason || 'the connection was closed')}
        </Notice>
      )}
      <div class="console terminal-frame">
        <div ref={screen} />
      </div>
    </div>
  )
}

/** Shows a shell of the task in `element`. Returns the function that ends it. */
function connect(element: HTMLElement, taskId: string, onChange: (session: TerminalSession) => void): () => void {
  const { fontFamily, color, backgroundColor } = getComputedStyle(element.parentElement!)
  const terminal = new Terminal({
    fontFamily,
    fontSize: 13,
    lineHeight: 1.2,
    scrollback: 5000,
    minimumContrastRatio: 4.5,
    theme: { foreground: color, background: backgroundColor },
  })
  const fit = new FitAddon()
  terminal.loadAddon(fit)
  terminal.open(element)
  // The browser handles this key, and moves the focus.
  terminal.attachCustomKeyEventHandler((event) => !(event.key === 'Tab' && event.shiftKey))
  const observer = new ResizeObserver(() => fit.fit())
  observer.observe(element)
  fit.fit()

  const socket = openSocket(`/terminal?task=${encodeURIComponent(taskId)}`)
  const sendSize = (): void => {
    const size: TerminalResize = { columns: terminal.cols, rows: terminal.rows }
    if (socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify(size))
  }
  const sendInput = (bytes: Uint8Array<ArrayBuffer>): void => {
    if (socket.readyState !== WebSocket.OPEN) return
    for (let i = 0; i < bytes.length; i += INPUT_BYTES_MAX) socket.send(bytes.subarray(i, i + INPUT_BYTES_MAX))
  }
  terminal.onResize(sendSize)
  terminal.onData((text) => sendInput(new TextEncoder().encode(text)))
  terminal.onBinary((text) => sendInput(Uint8Array.from(text, (c) => c.charCodeAt(0))))
  onChange({ state: 'connecting' })
  socket.onopen = () => {
    onChange({ state: 'connected' })
    sendSize()
    terminal.focus()
  }
  socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => terminal.write(new Uint8Array(data))
  socket.onclose = ({ reason }) => onChange({ state: 'closed', reason: printable(reason) })

  return () => {
    socket.onclose = null
    socket.close()
    observer.disconnect()
    terminal.dispose()
  }
}
