//! The example provider for EC2, with moto in the place of AWS. A machine of the lab runs the user data of each instance.

use std::fs;

use trireme_tests::{cache, wait::until};

use crate::real::{
    lab::{Lab, attempt},
    user::{self, TIMEOUT, kubectl, try_kubectl, until_prints},
};

const PROVIDER: &str = include_str!("../../../../../examples/providers/ec2.py");
const OBJECTS: &str = include_str!("../../../../../examples/providers/ec2.yaml");
const MOTO: &str = include_str!("moto_with_outage.py");
const PLUGIN: &str = "/var/lib/providers/ec2.py";
const SECRET_KEY: &str = "not-a-real-secret-key";

#[tokio::test]
#[ignore = "needs root and moto"]
async fn an_instance_joins_by_itself_for_a_pending_pod_and_is_terminated_with_its_group() {
    let lab = Lab::enter();
    let moto = cache::dir().join("moto/bin");
    assert!(moto.exists(), "run `cargo xtask moto`");
    let [m1, instance, aws] = [1, 2, 3].map(|number| lab.machine(number));
    fs::write(lab.path("aws.py"), MOTO).unwrap();
    aws.run(&format!("{}/python aws.py --host {} --port 9000 >moto.log 2>&1 &", moto.display(), aws.address));
    let endpoint = format!("http://{}:9000", aws.address);
    let ec2 = |code: &str| {
        let keys = "aws_access_key_id='a', aws_secret_access_key='b'";
        let client = format!("boto3.client('ec2', 'eu-central-1', endpoint_url='{endpoint}', {keys})");
        let all = "all = [it for some in ec2.describe_instances()['Reservations'] for it in some['Instances']]";
        let python = format!("{}/python -c \"import base64, boto3; ec2 = {client}; {all}; {code}\"", moto.display());
        attempt(&mut aws.command(&format!("NO_PROXY='*' {python}")))
    };
    let image = until("moto answers", TIMEOUT, || async { ec2("print(ec2.describe_images()['Images'][0]['ImageId'])") }).await;
    fs::write(lab.path("ec2.py"), PROVIDER.replace("/usr/bin/env python3", &format!("{}/python", moto.display()))).unwrap();
    fs::write(lab.path("key"), format!("{SECRET_KEY}\n")).unwrap();
    m1.run(&format!("install -D --mode 755 ec2.py {PLUGIN}"));
    let checked = m1.run(&format!(
            "NO_PROXY='*' trireme provider check {PLUGIN} --create-in eu-central-1b --set endpoint={endpoint} --set region=eu-central-1 \
             --set cluster=check --set image={image} --set instanceType=m5.large \
             --secret-file accessKeyId=key --secret-file secretAccessKey=key"
        ));
    assert!(["ok  power-off", "ok  power-on", "ok  remove-machine"].iter().all(|line| checked.contains(line)), "{checked}");

    m1.run("NO_PROXY='*' trireme init --zone eu-central-1a --role master --set provider-dir=/var/lib/providers");
    fs::write(lab.path("kubeconfig"), m1.run("trireme kubeconfig")).unwrap();
    kubectl(&lab, "create secret generic aws -n kube-system --from-file accessKeyId=key --from-file secretAccessKey=key");
    let objects = OBJECTS.replace("cluster: production", &format!("cluster: production\n    endpoint: {endpoint}"));
    fs::write(lab.path("ec2.yaml"), objects.replace("ami-0123456789abcdef0", &image)).unwrap();
    until("the kinds exist", TIMEOUT, || async { try_kubectl(&lab, "apply -f ec2.yaml") }).await;
    aws.run("touch outage");
    kubectl(&lab, "create deployment app --image app:1 -- sleep 4242");
    until_prints(&lab, "get machinegroup workers -o jsonpath={.status.machines[*].phase}", "Joining").await;
    aws.run("rm outage");
    let check = "ec2.describe_instance_attribute(InstanceId=all[-1]['InstanceId'], Attribute='sourceDestCheck')";
    assert_eq!(ec2(&format!("print({check}['SourceDestCheck']['Value'])")).unwrap(), "False");

    let attribute = "ec2.describe_instance_attribute(InstanceId=all[-1]['InstanceId'], Attribute='userData')";
    let user_data = ec2(&format!("print(base64.b64decode({attribute}['UserData']['Value']).decode())")).unwrap();
    fs::write(lab.path("user-data"), user_data).unwrap();
    instance.run("NO_PROXY='*' sh -e user-data");
    until_prints(&lab, "get machinegroup workers -o jsonpath={.status.machines[*].phase}", "Running").await;
    user::build_image(&lab);
    m1.run("trireme image load app.tar");
    until_prints(&lab, "get pods -o jsonpath={.items[*].status.phase}", "Running").await;
    let place = r"{.items[0].spec.providerID} {.items[0].metadata.labels.topology\.kubernetes\.io/region}";
    let id = ec2("print(all[-1]['Placement']['AvailabilityZone'], all[-1]['InstanceId'], sep='/')").unwrap();
    until_prints(&lab, &format!("get nodes -o 'jsonpath={place}'"), &format!("aws:///{id} eu-central-1")).await;

    kubectl(&lab, "delete deployment app --cascade=foreground");
    kubectl(&lab, "delete machinegroup workers --wait=false");
    until_prints(&lab, "get machinegroups -o name", "").await;
    assert_eq!(ec2("print(*[it['State']['Name'] for it in all])").unwrap(), "terminated terminated");
    assert!(!m1.run("cat /var/log/trireme-master.log").contains(SECRET_KEY));
}
