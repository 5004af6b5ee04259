//! Selectors of devices.

use trireme_cel::{DeviceAttribute, DeviceInput, DeviceSelector, compile};

fn evaluate(source: &str) -> Result<bool, String> {
    let mut device = DeviceInput::new("gpu.example.com", false);
    device.add_attribute("gpu.example.com", "model", &DeviceAttribute::String("1.2.3".into()));
    device.add_attribute("gpu.example.com", "firmware", &DeviceAttribute::Version("1.10.0".into()));
    device.add_attribute("gpu.example.com", "healthy", &DeviceAttribute::Bool(true));
    device.add_attribute("example.com", "numa", &DeviceAttribute::Int(1));
    device.add_capacity("gpu.example.com", "memory", "80Gi".into());
    let selector = DeviceSelector::compile(source).map_err(|error| error.to_string())?;
    selector.matches(&device, &mut 1000).map_err(|error| error.to_string())
}

#[test]
fn selectors_see_attributes_and_capacities_by_domain() {
    for (source, expected) in [
        ("device.driver == 'gpu.example.com' && !device.allowMultipleAllocations", true),
        ("device.attributes['gpu.example.com'].healthy", true),
        ("device.attributes['gpu.example.com'].model == '1.2.3'", true),
        ("device.attributes['example.com'].numa > 1", false),
        ("device.attributes['gpu.example.com'].firmware.isGreaterThan(semver('1.9.0'))", true),
        ("device.capacity['gpu.example.com'].memory.compareTo(quantity('81920Mi')) == 0", true),
        ("has(device.attributes['unknown.example.com'].model)", false),
        ("device.capacity['unknown.example.com'].size() == 0", true),
        ("'unknown.example.com' in device.attributes", false),
        ("cel.bind(gpu, device.attributes['gpu.example.com'], gpu.healthy && cel.bind(n, 2, [1].all(x, x < n)))", true),
    ] {
        assert_eq!(evaluate(source), Ok(expected), "{source}");
    }
}

#[test]
fn mistakes_in_selectors_are_reported() {
    for (source, expected) in [
        ("device.attributes['unknown.example.com'].model == 'a'", "no such key: model"),
        ("device.attributes['example.com'].numa", "could not be converted to bool"),
        ("device.driver", "must evaluate to bool or the unknown type, not string"),
        ("device.colour == 'red'", "undefined field 'colour'"),
        ("cel.bind(1, 2, true)", "undeclared reference"),
    ] {
        let error = evaluate(source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn only_selectors_can_bind_variables() {
    assert!(compile("cel.bind(a, 1, a == 1)", &[]).unwrap_err().to_string().contains("undeclared reference"));
}
