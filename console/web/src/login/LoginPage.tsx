import { Alert, Button, Card, CardBody, Divider, Form, FormGroup, TextInput, Title } from "@patternfly/react-core";
import { type ReactElement, useState } from "react";
import { useLocation } from "react-router";
import { connection } from "../api/connection";
import { loginProblem } from "../api/session";
import { useStore } from "../lib/store";
import logo from "../ui/logo.svg";
import { useTask } from "../ui/useTask";
import { useDocumentTitle } from "../ui/View";
import { logInWithProvider, logInWithToken } from "./login";

/** It stands in for any page while nobody is logged in, so that the address still counts afterwards. */
export function LoginPage(): ReactElement {
  const { config } = useStore(connection);
  const earlierProblem = useStore(loginProblem);
  const { pathname, search } = useLocation();
  const [token, setToken] = useState("");
  const task = useTask();
  const problem = task.error?.message ?? earlierProblem;
  useDocumentTitle("Log in");

  return (
    <main className="login">
      <Card>
        <CardBody className="stack">
          <div className="row">
            <img src={logo} alt="" width={40} height={40} />
            <Title headingLevel="h1">Log in to Trireme</Title>
          </div>
          {problem && <Alert variant="danger" isInline component="p" role="alert" title={problem} />}
          <p>
            Run <code>trireme console</code> for a link that logs you in with your kubeconfig.
          </p>
          {config?.issuers.map((issuer) => (
            <Button key={issuer.url} isBlock onClick={() => task.run(() => logInWithProvider(issuer, pathname + search))}>
              Log in with {issuer.url.replace("https://", "")}
            </Button>
          ))}
          <Divider />
          <Form
            onSubmit={(event) => {
              event.preventDefault();
              task.run(() => logInWithToken(token.trim()));
            }}
          >
            <FormGroup label="Token" fieldId="token">
              <TextInput
                id="token"
                type="password"
                autoComplete="off"
                value={token}
                onChange={(_event, value) => setToken(value)}
              />
            </FormGroup>
            <Button
              type="submit"
              variant={config?.issuers.length ? "secondary" : "primary"}
              isDisabled={!token || task.isRunning}
            >
              Log in with the token
            </Button>
          </Form>
          <p className="subtle">
            For a service account, <code>kubectl create token NAME</code> prints one. It is forgotten when you close the console's
            tabs.
          </p>
        </CardBody>
      </Card>
    </main>
  );
}
