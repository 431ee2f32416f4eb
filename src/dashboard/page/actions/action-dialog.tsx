import type { ComponentChildren, VNode } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Action, ActionResult } from '../../protocol.js'
import { Button } from '../components/controls.js'
import type { IconName } from '../components/icon.js'
import { Notice } from '../components/layout.js'
import { showToast } from '../components/toasts.js'
import { capitalized } from '../format.js'
import { request } from '../state/api.js'
import { useIsServerConnected, useMayChange, useUserKey } from '../state/connection.js'
import { routeStore } from '../state/route.js'
import { Store, useStore } from '../state/store.js'

const dialogStore = new Store<VNode | null>(null)

/** The open dialog. It is outside of the views, so it stays when its button goes away, but closes with another address or other rights. */
export function DialogOutlet(): VNode | null {
  const userKey = useUserKey()
  const route = useStore(routeStore)
  useLayoutEffect(() => dialogStore.set(null), [userKey, route])
  return useStore(dialogStore)
}

export const sendAction = (action: Action): Promise<ActionResult> => request('/actions', { body: action })

interface ActionButtonProps {
  readonly icon: IconName
  readonly variant?: 'quiet'
  readonly label?: string
  /** The stack that the action changes. Without one, it is for admins. */
  readonly stack?: string
  /** A dialog that asks first, or an action to send at once. */
  readonly does: VNode | Action
  readonly children?: ComponentChildren
}

/** Renders nothing in a read-only session, or if the user's role forbids the action. */
export function ActionButton({ does, stack = '', ...button }: ActionButtonProps): VNode | null {
  const mayChange = useMayChange()
  const isConnected = useIsServerConnected()
  const [isBusy, setIsBusy] = useState(false)
  if (!mayChange(stack)) return null
  const send = (action: Action): void => {
    if (isBusy) return
    setIsBusy(true)
    void sendAction(action)
      .then(
        (result) => showToast('ok', result),
        (e: Error) => showToast('error', { message: e.message, details: [] }),
      )
      .finally(() => setIsBusy(false))
  }
  const onClick = (): void => ('props' in does ? dialogStore.set(does) : send(does))
  return <Button {...button} isBusy={isBusy} disabled={!isConnected} onClick={onClick} />
}

interface ActionDialogProps {
  readonly title: string
  /** The text of the button that sends the action. */
  readonly verb: string
  readonly isDestructive?: boolean
  /** Null while there is nothing to send. */
  readonly action: Action | null
  readonly children: ComponentChildren
}

/** Asks before it sends an action. If that is refused, it stays open and shows why. */
export function ActionDialog({ title, verb, isDestructive, action, children }: ActionDialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null)
  const [isBusy, setIsBusy] = useState(false)
  const [error, setError] = useState('')
  // The browser puts the focus on the first field or on Cancel, and returns it afterwards.
  useLayoutEffect(() => {
    dialog.current?.showModal()
    dialog.current?.querySelector('input')?.select()
  }, [])

  const close = (): void => {
    if (!dialog.current) return
    dialog.current.close()
    dialogStore.set(null)
  }
  const submit = async (): Promise<void> => {
    if (!action || isBusy) return
    setIsBusy(true)
    setError('')
    try {
      showToast('ok', await sendAction(action))
      close()
    } catch (e) {
      const { message } = e as Error
      if (dialog.current) setError(message)
      else showToast('error', { message, details: [] })
      setIsBusy(false)
    }
  }

  return (
    <dialog ref={dialog} aria-labelledby="dialog-title" onCancel={close} onClose={close}>
      <form
        onSubmit={(event) => {
          event.preventDefault()
          void submit()
        }}
      >
        <h2 id="dialog-title">{title}</h2>
        {children}
        {error && <Notice tone="error">{capitalized(error)}</Notice>}
        <div class="toolbar">
          <Button onClick={close}>Cancel</Button>
          <button
            type="submit"
            class={`button ${isDestructive ? 'danger' : 'primary'}`}
            disabled={!action}
            aria-busy={isBusy}
          >
            {verb}
          </button>
        </div>
      </form>
    </dialog>
  )
}
