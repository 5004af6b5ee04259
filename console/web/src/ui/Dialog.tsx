import { Button, Form, Modal, ModalBody, ModalFooter, ModalHeader } from "@patternfly/react-core";
import { type ReactElement, type ReactNode, useId } from "react";
import { Problem } from "./States";
import { useTask } from "./useTask";

interface DialogProps {
  title: string;
  /** The text of the button. Without it, the dialog can only be closed. */
  confirm?: string;
  cancel?: string;
  isDangerous?: boolean;
  isDisabled?: boolean;
  isWide?: boolean;
  /** If it fails, the dialog shows why. */
  onConfirm?: () => Promise<unknown>;
  onClose: () => void;
  children: ReactNode;
}

/** Asks before something is changed. It stays open while it works, so that no failure goes unseen. */
export function Dialog(props: DialogProps): ReactElement {
  const { title, confirm, cancel = "Cancel", isDangerous, isDisabled, isWide, onConfirm, onClose, children } = props;
  const id = useId();
  const task = useTask();
  const isBlocked = isDisabled || task.isRunning || !confirm;
  return (
    <Modal
      isOpen
      variant={isWide ? "medium" : "small"}
      onClose={task.isRunning ? undefined : onClose}
      aria-labelledby={`${id}-title`}
    >
      <ModalHeader title={title} labelId={`${id}-title`} titleIconVariant={isDangerous ? "warning" : undefined} />
      <ModalBody tabIndex={0}>
        <Form
          id={id}
          onSubmit={(event) => {
            event.preventDefault();
            if (onConfirm && !isBlocked) {
              task.run(onConfirm);
            }
          }}
        >
          {children}
          <Problem error={task.error} />
        </Form>
      </ModalBody>
      <ModalFooter>
        {confirm && (
          <Button
            type="submit"
            form={id}
            variant={isDangerous ? "danger" : "primary"}
            isDisabled={isBlocked}
            isLoading={task.isRunning}
          >
            {confirm}
          </Button>
        )}
        <Button variant="link" isDisabled={task.isRunning} onClick={onClose}>
          {cancel}
        </Button>
      </ModalFooter>
    </Modal>
  );
}
